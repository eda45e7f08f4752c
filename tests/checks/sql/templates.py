"""Finds the SQL statements in outboxd's source code, to show that the collected ones cover them."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

# Comments and character literals are matched only to skip their quotes.
TOKEN = re.compile(r"""//[^\n]*|'(?:\\.|[^'\\])'|r#"(?P<raw>.*?)"#|"(?P<string>(?:[^"\\]|\\.)*)\"""", re.DOTALL)


def collapse_whitespace(text: str) -> str:
    return " ".join(text.split())


def unescape(literal: str) -> str:
    """The value of a Rust string literal. A backslash before a line break continues the line."""
    return re.sub(r'\\(\n\s*|[n"\\])', lambda escape: "\n" if escape[1] == "n" else escape[1].strip(), literal)


@dataclass
class Template:
    """A string literal that starts like a statement."""

    location: str
    # The text between its placeholders.
    parts: list[str]

    def matches(self, batch: str) -> bool:
        position = 0
        for part in self.parts:
            position = batch.find(part, position)
            if position < 0:
                return False
            position += len(part)
        return True


def find_templates(root: Path, sources: list[str], keywords: str) -> Iterator[Template]:
    for path in sorted(path for pattern in sources for path in (root / "src").glob(pattern) if path.name != "tests.rs"):
        code = re.split(r"#\[cfg\(test\)\]\nmod \w+ \{", path.read_text())[0]
        for token in TOKEN.finditer(code):
            text = token["raw"] or unescape(token["string"] or "")
            if re.match(rf"\n?\(?({keywords}) ", text):
                line = code.count("\n", 0, token.start()) + 1
                # A repeated PostgreSQL query is sent with constants in place of its parameters.
                parts = [collapse_whitespace(part) for part in re.split(r"\{[^{}]*\}|\$\d+", text)]
                yield Template(f"{path.relative_to(root)}:{line}", parts)
