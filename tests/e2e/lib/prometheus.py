# SPDX-License-Identifier: Apache-2.0
"""A real Prometheus, and the panels of the dashboard."""
import json
import math
import re
import time
import urllib.error
import urllib.parse
import urllib.request

from lib import PATIENCE, ROOT, Fail, Process, free_port, peer_tool, until

with open(ROOT + "/deploy/dashboard.json") as source:
    DASHBOARD = json.load(source)
PANELS = {panel["title"]: panel for panel in DASHBOARD["panels"] if panel["type"] != "row"}


class Prometheus(Process):
    def __init__(self, world, jobs, *rule_files):
        """jobs: the metrics ports of each job."""
        self.address = "127.0.0.1:%d" % free_port()
        self.variables = {"__rate_interval": "5m", "__range": "1h"}
        config = world.write("prometheus.yml", json.dumps({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": rule_files,
            "scrape_configs": [{"job_name": job, "static_configs": [{"targets": ["127.0.0.1:%d" % p for p in ports]}]}
                               for job, ports in jobs.items()]}))
        super().__init__(world, "prometheus", [
            peer_tool("prometheus"), "--config.file", config, "--storage.tsdb.path", world.dir + "/tsdb",
            "--web.listen-address", self.address])

    def query(self, text, over_time=False):
        """Returns the labels and the last value of each series."""
        fields = {"query": re.sub(r"\$([a-z_]+)", lambda match: self.variables[match[1]], text)}
        if over_time:
            fields.update(start=time.time() - 120, end=time.time(), step=1)
        url = "http://%s/api/v1/%s" % (self.address, "query_range" if over_time else "query")
        try:
            with urllib.request.urlopen(url, urllib.parse.urlencode(fields).encode(), 10 * PATIENCE) as response:
                found = json.load(response)["data"]["result"]
        except urllib.error.HTTPError as error:
            raise Fail("%s: %s" % (fields["query"], error.read().decode())) from None
        return [(series["metric"], float((series.get("value") or series["values"][-1])[1])) for series in found]

    def choose(self, name):
        """Selects all values of a query variable, as Grafana does, and returns them."""
        variable = next(v for v in DASHBOARD["templating"]["list"] if v["name"] == name)
        selector, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
        values = sorted({labels[label] for labels, _ in self.query(selector)})
        every = "(%s)" % "|".join(value.replace(".", r"\\.") for value in values)
        self.variables[name] = variable.get("allValue", every) if variable["multi"] else "".join(values)
        return values

    def series(self, target):
        """Returns each series' value by its legend."""
        return {re.sub(r"\{\{(\w+)\}\}", lambda match: labels[match[1]], target["legendFormat"]): value
                for labels, value in self.query(target["expr"], target["range"]) if math.isfinite(value)}

    def panel(self, title):
        return {name: value for target in PANELS[title]["targets"] for name, value in self.series(target).items()}

    def shows(self, title, condition):
        seen = []
        try:
            until(title, lambda: seen.append(self.panel(title)) or seen[-1] and condition(seen[-1]), 20)
        except Fail as error:
            raise Fail("%s; the panel shows %s" % (error, seen[-1:])) from None

    def shows_values(self, title, *values):
        self.shows(title, lambda series: sorted(series.values()) == list(values))

    def shows_between(self, title, low, high):
        self.shows(title, lambda series: all(low < value <= high for value in series.values()))
