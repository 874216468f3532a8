"""One step of a rehearsal, with the table_bank.py beside this file: python rehearse.py STATE NEW_STATE [--rewrite]"""

import argparse
from decimal import Decimal

from pyro_cluster.testing import LocalReplica
from table_bank import Bank

parser = argparse.ArgumentParser()
parser.add_argument("state")
parser.add_argument("new_state")
parser.add_argument("--rewrite", action="store_true")
args = parser.parse_args()

with LocalReplica(Bank(), args.state) as replica:  # raises ValueError if this version refuses the state
    bank = replica.proxy()

    # Write each kind of record, or the next step would not meet its new form.
    bank.open_accounts({"rehearsal": Decimal(1)})
    bank.transfer("rehearsal", "rehearsal", Decimal(1))
    if args.rewrite:
        replica.rewrite()
    replica.save(args.new_state)

    # Print all that must stay the same, in a form that is the same in every version.
    stored = replica.snapshot()
    for name in stored.accounts:
        print(name, f"{stored.balance(name):.2f}")
