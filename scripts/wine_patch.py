"""Makes a copy of a Go program that can use UDP under Wine 8: python wine_patch.py PROGRAM COPY

Go sets SIO_UDP_NETRESET on each UDP socket, which Wine 8 refuses. The copy sets SIO_UDP_CONNRESET twice instead.
"""

import re
import sys
from pathlib import Path

# The instructions of amd64 that load these constants.
LOAD_NETRESET = bytes.fromhex("bb0f000098")
LOAD_CONNRESET = bytes.fromhex("bb0c000098")
# The same bytes can occur by chance in the program's data. In the code, one load closely follows the other.
BOTH_LOADS = re.compile(re.escape(LOAD_CONNRESET) + b".{0,256}" + re.escape(LOAD_NETRESET), re.DOTALL)

program = Path(sys.argv[1]).read_bytes()
matches = BOTH_LOADS.findall(program)
if len(matches) != 1:
    sys.exit("wine_patch.py: this version of Go loads SIO_UDP_NETRESET with another instruction")
code = matches[0]
patched_code = code.replace(LOAD_NETRESET, LOAD_CONNRESET)
Path(sys.argv[2]).write_bytes(program.replace(code, patched_code))
