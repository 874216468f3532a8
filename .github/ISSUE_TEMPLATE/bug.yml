name: Bug report
description: Something does not work as the documentation says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: >-
        Do not describe a vulnerability here.
        [SECURITY.md](https://github.com/pyro-cluster/pyro-cluster/blob/main/SECURITY.md) says how to report one.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: Steps to reproduce it
      description: A short program that shows it against `pyro-cluster dev` helps most.
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: The output of `pyro-cluster version`. For Python, add `python --version` and `pip show pyro-cluster Pyro5`.
      render: text
    validations:
      required: true
  - type: input
    id: setup
    attributes:
      label: How do the nodes run?
      placeholder: Three nodes from the Helm chart, with TLS
  - type: textarea
    id: logs
    attributes:
      label: Logs
      description: The whole error, the nodes' logs, and the output of `pyro-cluster cluster status`. Remove keys and secrets.
      render: text
