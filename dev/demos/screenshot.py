#!/usr/bin/env python3
"""Runs shell commands on a terminal, and prints an SVG picture of their output.

docs/terminal.svg shows the README's quick start, after a second event for the claim CLM-1:

    dev/demos/screenshot.py 'outboxd find connector.properties --aggregate CLM-1' \\
      'outboxd audit connector.properties --all' > docs/terminal.svg
"""

import html
import re
import subprocess
import sys

COLUMNS, CHARACTER_WIDTH, LINE_HEIGHT, MARGIN = 100, 8.5, 20, 16
STYLES = {
    "1": "font-weight:bold",
    "2": "opacity:.7",
    "31": "fill:#ff7b72",
    "32": "fill:#7ee787",
    "33": "fill:#e3b341",
    "36": "fill:#79c0ff",
}


def render_line(line: str) -> str:
    """Returns a line with ANSI colours as SVG spans."""
    spans, codes = "", []
    for index, part in enumerate(re.split(r"\x1b\[([\d;]*)m", line)):
        if index % 2:
            codes = [] if part in ("", "0") else codes + part.split(";")
        elif part:
            style = ";".join(STYLES[code] for code in codes if code in STYLES)
            spans += f'<tspan style="{style}">{html.escape(part)}</tspan>'
    return spans


lines = []
for command in sys.argv[1:]:
    script = ["script", "--quiet", "--return", "--command", f"stty cols {COLUMNS}; {command}", "/dev/null"]
    output = subprocess.run(script, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=True).stdout
    lines += [f"\x1b[36m$ {command}", *output.splitlines(), ""]

width, height = COLUMNS * CHARACTER_WIDTH + 2 * MARGIN, (len(lines) - 1) * LINE_HEIGHT + 2 * MARGIN
print(f'<svg xmlns="http://www.w3.org/2000/svg" width="{width:.0f}" height="{height}" viewBox="0 0 {width:.0f} {height}"')
print('  font-family="Menlo, Consolas, DejaVu Sans Mono, monospace" font-size="14" fill="#e6edf3">')
print('<rect width="100%" height="100%" rx="8" fill="#161b22"/>')
for row, line in enumerate(lines):
    if line:
        print(f'<text x="{MARGIN}" y="{MARGIN + 15 + row * LINE_HEIGHT}" xml:space="preserve">{render_line(line)}</text>')
print("</svg>")
