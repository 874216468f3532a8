"""Pays for a packet of tea: python pay.py CUSTOMER [--once]"""

import sys
from decimal import Decimal

import pyro_cluster as pc
from checkout import Payments

with pc.connect() as cluster:
    payments = cluster.proxy("payments", Payments)
    charge = payments.charge_once if "--once" in sys.argv else payments.charge
    try:
        charge(sys.argv[1], Decimal("4.50"))
    except pc.NotExecuted, pc.NamingError:
        print("not paid: it is safe to try again")
    except pc.OutcomeUnknown:
        print("perhaps paid: check before you try again")
    else:
        print("paid")
