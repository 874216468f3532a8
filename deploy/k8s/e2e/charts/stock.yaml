mode: stock
replicas: 2
args: [$(POD_IP), "7000"]
sidecar: {object: bank, port: 7000, state: [get_state, set_state]}
