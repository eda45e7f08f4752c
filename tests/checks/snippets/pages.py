"""Reads the code blocks of the developer's pages, and puts them into their harnesses."""
import re
import shutil
from pathlib import Path

HARNESSES = Path(__file__).resolve().parent
PROJECT = HARNESSES.parents[2]
BLOCK = re.compile(r"^(?P<paragraph>.*)\n\n```.*\n(?P<code>(?s:.*?))^```$", re.MULTILINE)
NAME = re.compile(r"<!-- snippet: (\S+) -->")
PLACEHOLDER = re.compile(r"^(?://|#) snippet: (\S+)\n", re.MULTILINE)


class Snippets:
    """The blocks that follow a comment `<!-- snippet: NAME -->`. Any other must follow a paragraph `*Not tested: REASON*`."""

    def __init__(self) -> None:
        self._code: dict[str, str] = {}
        for page in sorted((PROJECT / "docs/develop").glob("*.md")):
            self._read_page(page)
        self.unused = set(self._code)

    def _read_page(self, page: Path) -> None:
        text = page.read_text()
        if "```" in BLOCK.sub("", text):
            raise ValueError(f"{page}: a code block is indented, or follows no blank line")

        for block in BLOCK.finditer(text):
            name = NAME.fullmatch(block["paragraph"])
            if name and name[1] not in self._code:
                self._code[name[1]] = block["code"]
            elif not block["paragraph"].startswith("*Not tested:"):
                line = text.count("\n", 0, block.start("code"))
                raise ValueError(f"{page}:{line}: the block needs <!-- snippet: NAME --> with a new name, or *Not tested: REASON*")

    def __getitem__(self, name: str) -> str:
        self.unused.discard(name)
        return self._code[name]

    def assemble(self, harness: str, folder: Path) -> None:
        """Copies a harness into the folder, and replaces each comment `snippet: NAME` with that block."""

        def fill(source: str, target: str) -> None:
            text = Path(source).read_text()
            Path(target).write_text(PLACEHOLDER.sub(lambda placeholder: self[placeholder[1]], text))

        ignore = shutil.ignore_patterns("__pycache__")
        shutil.copytree(HARNESSES / harness, folder, ignore=ignore, copy_function=fill, dirs_exist_ok=True)
