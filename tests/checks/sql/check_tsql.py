"""Checks T-SQL with Microsoft's parsers; see dev/checks/tsql."""

import json
import re
import sys
from pathlib import Path

from parsers import find_errors, load
from templates import collapse_whitespace, find_templates

ROOT = Path(__file__).resolve().parents[3]
SOURCES = ["source/sqlserver/**/*.rs", "source/sql/**/*.rs", "relay/changes/**/*.rs", "driver/sqlserver/setup.rs",
           "driver/sqlserver/teardown.rs"]
KEYWORDS = "ALTER|BEGIN|CREATE|DECLARE|DELETE|DROP|EXEC|GRANT|IF|INSERT|SELECT|SET|UPDATE"
# The mock's errors for SQL that a test has made invalid on purpose. The parsers must reject it too.
SYNTAX_ERRORS = {102, 105, 4145}
# Only one of the parsers knows the built-in functions.
UNKNOWN_FUNCTION = 195


def read_collected(directory: Path) -> dict[str, int | None]:
    """Returns each batch with the number of the mock's error, if any."""
    lines = (line for path in sorted(directory.glob("*.jsonl")) for line in path.read_text().split("\n"))
    # The end of a file is incomplete if its process ended during a write.
    return dict(json.loads(line) for line in lines if line.endswith("]"))


def read_shipped() -> list[str]:
    """Returns the scripts, and the statements of the manual for change tables."""
    sections = (ROOT / "docs/runbooks/behind.md").read_text().split("\n## ")
    runbook = "".join(it for it in sections if not it.startswith("The binlog"))
    manual = (ROOT / "docs/sources/sqlserver.md").read_text()
    scripts = [path.read_text() for path in sorted(ROOT.glob("sql/sqlserver/*.sql"))]
    return scripts + re.findall(r"```sql\n(.*?)```", runbook + manual, re.DOTALL)


def to_shape(batch: str) -> str:
    """Returns the same text for batches that differ only in their numbers and generated names."""
    return re.sub(r"[0-9a-f]{32}|0x[0-9A-Fa-f]+|\d+", "0", batch)


def main(directory: Path) -> list[str]:
    collected = read_collected(directory)
    if not collected:
        return [f"no statements were collected in {directory}; the SQL Server tests write them if OUTBOXD_TEST_STATEMENTS is set"]
    parsers, problems = load(), []
    if not all(parse("SELECT FROM WHERE") for parse in parsers.values()):
        return ["a parser accepts invalid SQL"]
    batches = {to_shape(batch): (batch, error) for batch, error in (dict.fromkeys(read_shipped()) | collected).items()}
    for batch, mock_error in batches.values():
        errors = find_errors(parsers, batch)
        if mock_error in SYNTAX_ERRORS and not errors:
            problems.append(f"the mock cannot parse this valid batch:\n{batch[:2000]}")
        elif errors and mock_error not in SYNTAX_ERRORS and mock_error != UNKNOWN_FUNCTION:
            problems.append("\n".join([*errors, batch[:2000]]))
    texts = [collapse_whitespace(batch) for batch, error in collected.items() if error not in SYNTAX_ERRORS]
    # The dialect inserts the limit into a finished query.
    texts += [re.sub(r" TOP \(\d+\)", "", text) for text in texts if " TOP (" in text]
    templates = list(find_templates(ROOT, SOURCES, KEYWORDS))
    for template in templates:
        if not any(map(template.matches, texts)):
            problems.append(f"{template.location}: no test sent or printed this statement, so it was not checked")
    print(f"{len(batches)} different batches parsed for {len(templates)} statements in the source code; {len(problems)} problems")
    return problems


if __name__ == "__main__":
    sys.exit("\n\n".join(main(Path(sys.argv[1]))) or None)
