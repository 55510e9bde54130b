"""Draws the rates of some cases as an SVG file. Each case has a panel with its own scale."""

from html import escape
from pathlib import Path

from .documents import RMQ, Page
from .results import Results, number

CASES = ["java4", "java5", "secured", "orders", "delayed", "transactions", "bench", "send128"]
SYSTEMS = [RMQ, "apache4", "apache5", "nats", "kafka"]
# Sizes in pixels.
MARGIN, PANEL, LABEL, BAR, ROW = 20, 430, 150, 140, 20
STYLE = """
text { font: 12px system-ui, sans-serif; fill: #1f2328 }
.title { font-size: 15px } .title, .case, text.rmq { font-weight: 600 } .note { fill: #59636e }
rect { fill: #9198a1 } rect.page { fill: #fff } rect.rmq { fill: #0969da }
@media (prefers-color-scheme: dark) {
  text { fill: #f0f6fc } .note { fill: #9198a1 } rect.page { fill: #0d1117 } rect.rmq { fill: #4493f8 }
}
"""


def text(x: float, y: float, style: str, content: str) -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" class="{style}">{escape(content.replace("`", ""))}</text>'


def panel(page: Page, case: str, x: int, y: int) -> list[str]:
    rates = {system: page.results.value(system, case, "rate") or 0 for system in page.measured(SYSTEMS, [case])}
    parts = [text(x, y, "case", page.word(case))]
    for system, rate in rates.items():
        y += ROW
        width = max(1, BAR * rate / max(rates.values()))
        cpu = number(page.results.value(system, case, "cpu_us"))
        parts += [
            text(x, y, system, page.word(system)),
            f'<rect x="{x + LABEL}" y="{y - 11}" width="{width:.1f}" height="14" class="{system}"/>',
            text(x + LABEL + width + 6, y, system, page.cell(system, case, "rate") + (cpu and f" · {cpu} µs")),
        ]
    return parts


def draw(page: Page) -> str:
    cases = [case for case in CASES if page.results.of(RMQ, case)]
    title = page.word("rate").capitalize()
    parts, y = [text(MARGIN, 30, "title", title)], 62
    for first in range(0, len(cases), 2):
        row = cases[first : first + 2]
        for column, case in enumerate(row):
            parts += panel(page, case, MARGIN + column * PANEL, y)
        y += ROW * (2 + max(len(page.measured(SYSTEMS, [case])) for case in row))
    notes = [page.word("chart explained"), page.results.machine]
    if any("†" in part for part in parts):
        notes.append(page.word("not steady"))
    for note in notes:
        parts.append(text(MARGIN, y, "note", note))
        y += 16
    width = MARGIN + 2 * PANEL
    head = f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{y}" viewBox="0 0 {width} {y}" role="img">'
    background = '<rect class="page" width="100%" height="100%"/>'
    return "\n".join([head, f"<title>{title}</title>", f"<style>{STYLE}</style>", background, *parts, "</svg>\n"])


def write(results: Results, folder: Path) -> None:
    if any(results.of(RMQ, case) for case in CASES):
        for language, name in enumerate(("benchmarks.svg", "benchmarks.zh-CN.svg")):
            (folder / name).write_text(draw(Page(results, language)))
