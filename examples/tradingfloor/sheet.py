"""Calculates the cells of ../spreadsheet/credit.xlsx again and again, as Excel does:

    python examples/tradingfloor/sheet.py http://localhost:9093 http://localhost:9193

It needs no Pyro.  The addresses are those of gateways; the next one is asked when one does not answer.
"""
import signal
import sys
import time
import urllib.parse
import urllib.request

gateways = sys.argv[1:]


def cell(method, **parameters):
    """What WEBSERVICE of Excel does."""
    query = urllib.parse.urlencode({"$format": "text", **parameters})
    while True:
        try:
            with urllib.request.urlopen(f"{gateways[0]}/pyro/http.credit/{method}?{query}", timeout=5) as answer:
                return answer.read().decode()
        except OSError as error:  # that of an HTTP status, too
            print("failed", error, flush=True)
            gateways.append(gateways.pop(0))
            time.sleep(0.1)


def close(*_):
    global is_open
    is_open = False


is_open = True
signal.signal(signal.SIGTERM, close)
while is_open:
    time.sleep(0.2)
    began = time.monotonic()
    for company in ["Alpha", "Beta", "Gamma & Sons"]:
        spread = float(cell("spread", company=company))
        premium = float(cell("premium", company=company, amount=10_000_000, years=5))
        if not (spread > 0 and premium > 0):
            print("wrong", f"spread {spread} or premium {premium} of {company}", flush=True)
    print("waited", time.monotonic() - began, flush=True)
