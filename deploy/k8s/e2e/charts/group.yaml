replicas: 2
command:
- python
- -c
- |
  import pyro_cluster as pc

  class Teller:
      def deposit(self, name, amount):
          return amount

  pc.serve("group", Teller())
