"""Draws the ratios as an SVG bar chart. The same rows give the same bytes."""

import math
from xml.sax.saxutils import escape

from report import shown

WIDTH, TOP, ROW_HEIGHT = 800, 44, 36
# The position of the ratio 1, and the length of a bar for each factor of two. Longer bars than `REACH` are cut.
CENTRE, DOUBLING, REACH = 570, 80, 176
# These colours have enough contrast on white and on black, so the chart needs no background.
INK, BETTER, WORSE = "#767f89", "#2f81f7", "#d9730d"


def svg(rows):
    """Bars begin at the ratio 1 on a logarithmic scale, and point to the right where our server is better."""
    bottom = TOP + ROW_HEIGHT * len(rows)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{bottom + 26}" viewBox="0 0 {WIDTH} {bottom + 26}" '
        f'role="img" font-family="system-ui, sans-serif" font-size="13" fill="{INK}">',
        "<title>Our figures divided by those of the peers</title>",
        text(CENTRE - 10, 14, "the peer is better", "end", f' fill="{WORSE}"'),
        text(CENTRE + 10, 14, "ours is better", "start", f' fill="{BETTER}"'),
        text(WIDTH - 4, 34, "ratio", "end"),
    ]
    for step in range(-2, 3):
        x = CENTRE + step * DOUBLING
        parts.append(f'<path d="M{x} {TOP - 4}V{bottom}" stroke="{INK}" stroke-opacity="{0.25 if step else 1}"/>')
        parts.append(text(x, 34, f"{2 ** abs(step)}×" if step else "equal", "middle", ' font-size="11"'))
    for number, row in enumerate(rows):
        parts += bar(row, TOP + ROW_HEIGHT * number)
    note = "A ratio is our figure divided by the peer's. For latency, CPU and memory, less is better. Lines span the rounds."
    return "\n".join([*parts, text(4, bottom + 18, note, "start", ' font-size="11"'), "</svg>", ""])


def bar(row, top):
    parts = [
        text(4, top + 14, row.load, "start", ' font-weight="600"'),
        text(4, top + 28, f"{row.setup}, against {row.peer.replace('`', '')}", "start", ' font-size="11"'),
    ]
    if not row.ratio:
        return [*parts, text(WIDTH - 4, top + 22, "failed", "end")]

    def x(ratio):
        length = math.log2(ratio) * DOUBLING * (1 if row.more_is_better else -1)
        return round(CENTRE + max(-REACH, min(REACH, length)))

    end, colour = x(row.ratio.median), WORSE if row.lost() else BETTER
    return [
        *parts,
        f'<rect x="{min(end, CENTRE)}" y="{top + 8}" width="{max(1, abs(end - CENTRE))}" height="14" fill="{colour}"/>',
        f'<path d="M{x(row.ratio.lowest)} {top + 26}H{x(row.ratio.highest)}" stroke="{INK}" stroke-width="2"/>',
        text(WIDTH - 4, top + 20, shown(row.ratio.median), "end", f' font-weight="600" fill="{colour}"'),
    ]


def text(x, y, words, anchor, attributes=""):
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}"{attributes}>{escape(words)}</text>'
