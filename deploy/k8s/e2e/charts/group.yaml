replicas: 2
command: [python, -c, "import bank, pyro_cluster as pc; pc.serve('group', bank.Bank())"]
