"""The examples of the manual."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[3]
GUIDES = ROOT / "examples" / "guides"


def fragment(page, *parts, language="python"):
    """Return the first block of code on a page that contains all the parts."""
    blocks = re.findall(rf"```{language}\n(.*?)```", (ROOT / "docs" / page).read_text("utf-8"), re.DOTALL)
    return next(block for block in blocks if all(part in block for part in parts))


def write_version(directory, account, field, *methods):
    """Write table_bank.py with another class Account and further methods, and rehearse.py beside it."""
    source = (GUIDES / "table_bank.py").read_text().replace(".balance", f".{field}")
    source = source.replace("@dataclass\nclass Account:\n    balance: Decimal\n", account)
    added = "\n".join(methods)
    source = source.replace("    def transfer", added + "\n    def transfer")
    directory.mkdir()
    (directory / "table_bank.py").write_text(source)
    (directory / "rehearse.py").write_text((GUIDES / "rehearse.py").read_text())
    return directory
