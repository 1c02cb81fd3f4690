# SPDX-License-Identifier: Apache-2.0
"""Draws the bar charts of the performance page."""

HEAD = """<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 820 410" width="820" height="410" role="img">
<!-- tests/peer/publish generates this file with tests/peer/chart.py -->
<title>Trefoil compared with SPIRE and etcd</title>
<style>
  text { font: 12px Helvetica, Arial, sans-serif; fill: #4b535c }
  .title { font-size: 14px; font-weight: bold; fill: #1f2328 }
  rect { stroke-width: 1.2 } .ours { fill: #dcf5e3; stroke: #1a7f37 } .peer { fill: #eef0f2; stroke: #6e7781 }
</style>
<rect width="820" height="410" fill="#fff"/>"""
PANEL_WIDTH, PANEL_HEIGHT, LABEL_WIDTH, LONGEST_BAR, BAR_STEP, GROUP_GAP = 410, 190, 95, 185, 24, 12


def beside(peer, name):
    return {"Trefoil": name, peer: name + ".peer"}


def failover(fault):
    systems = {"Trefoil": "trefoil", "Tuned etcd": "etcd-tuned", "etcd": "etcd"}
    return {title: "failover.%s.%s.p50_ms" % (fault, name) for title, name in systems.items()}


# Title, note, unit, and {group: {system: figure}}.
PANELS = (
    ("Server CPU time per SVID", "lower is better", " µs",
     {"X509-SVID": beside("SPIRE", "sign.x509_us"), "JWT-SVID": beside("SPIRE", "sign.jwt_us")}),
    ("Writes per second on three nodes", "higher is better", "",
     {"1 client": beside("etcd", "writes.c1.per_s"), "64 clients": beside("etcd", "writes.c64.per_s")}),
    ("Median failover time", "lower is better; tuned etcd has Trefoil's timers", " ms",
     {"Leader killed": failover("kill"), "Leader frozen": failover("freeze")}),
    ("Memory of an idle agent", "lower is better", " MiB",
     {"10 entries": beside("SPIRE", "agent.idle_10_mib"), "10,000 entries": beside("SPIRE", "agent.idle_10000_mib")}),
)


def label(x, y, text):
    return '<text x="%d" y="%d">%s</text>' % (x, y, text)


def draw_panel(figures, x, y, panel):
    title, note, unit, groups = panel
    values = {name: figures.value(name) or 0 for bars in groups.values() for name in bars.values()}
    yield '<text x="%d" y="%d" class="title">%s</text>' % (x, y, title)
    yield label(x, y + 17, note)
    y += 30
    for group, bars in groups.items():
        yield label(x, y + len(bars) * BAR_STEP // 2 + 2, group)
        for system, name in bars.items():
            width = LONGEST_BAR * values[name] / (max(values.values()) or 1)
            yield '<rect x="%d" y="%d" width="%.1f" height="20" class="%s"/>' % (
                x + LABEL_WIDTH, y, width, "ours" if system == "Trefoil" else "peer")
            yield label(x + LABEL_WIDTH + width + 6, y + 14, "%s %s%s" % (system, figures.text(name), unit))
            y += BAR_STEP
        y += GROUP_GAP


def draw(figures):
    lines = [HEAD]
    for i, panel in enumerate(PANELS):
        lines += draw_panel(figures, 10 + i % 2 * PANEL_WIDTH, 22 + i // 2 * PANEL_HEIGHT, panel)
    return "\n".join(lines) + "\n</svg>\n"
