# What the test adds to values-production.yaml.
acl:
  rules:
  - {who: admin, may: all}
  - {who: prometheus, may: lookup}
  - {who: bank, may: "register:bank"}
  - {who: go-bank, may: "register:go-bank"}
  - {who: group, may: "register:group"}
  - {who: stock, may: ["register:stock*", "lookup:stock*"]}
  - {who: shop, may: ["lookup:bank", "call:bank.*", "lookup:go-bank", "call:go-bank.*"]}
podLabels: {pyro-cluster/story: "yes"}
networkPolicy: {from: [{namespaceSelector: {}}]} # the test makes further namespaces

# The test needs no Prometheus operator, and scrapes by itself.
podMonitor: {enabled: false}
prometheusRule: {enabled: false}
certManager: {clients: [prometheus]}
