"""Runs a real Prometheus for the ServiceMonitor and the PrometheusRule of the chart, in place of the
Prometheus operator. It fails for a field of the ServiceMonitor that it does not translate.

    test/docs/prometheus.py PROMETHEUS
"""
import base64
import http.client
import json
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request

LISTEN = "127.0.0.1:9090"
SELECTOR = "release=prometheus"  # monitoringLabels in docs/kubernetes.md


def get(*what):
    return json.loads(subprocess.check_output(["kubectl", "get", "--output=json", *what]))


def check(ok, problem):
    if not ok:
        sys.exit(f"docs-prometheus: {problem}")


def fields(spec, *names):
    check(sorted(spec) == sorted(names), f"the fields of {spec} are not {names}")
    return [spec[name] for name in names]


def secret(reference):
    name, key = fields(reference, "name", "key")
    return base64.b64decode(get("secret", name)["data"][key]).decode()


def save(name, text):
    with open(f"{FOLDER}/{name}", "w") as f:
        f.write(text)
    return f.name


def scrape_config(monitor):
    """Returns the job of Prometheus for a ServiceMonitor."""
    job_label, selector, [endpoint] = fields(monitor["spec"], "jobLabel", "selector", "endpoints")
    port, _, scheme, authorization, tls = fields(endpoint, "port", "interval", "scheme", "authorization", "tlsConfig")
    [labels], [token] = fields(selector, "matchLabels"), fields(authorization, "credentials")
    ca, server_name = fields(tls, "ca", "serverName")
    [service] = get("services", "--selector", ",".join(f"{k}={v}" for k, v in labels.items()))["items"]
    slices = get("endpointslices", "--selector", "kubernetes.io/service-name=" + service["metadata"]["name"])
    targets = [f"{e['addresses'][0]}:{p['port']}"
               for s in slices["items"] for e in s["endpoints"] for p in s["ports"] if p["name"] == port]
    return {
        "job_name": service["metadata"]["labels"][job_label], "scheme": scheme,
        "authorization": {"credentials": secret(token)}, "static_configs": [{"targets": targets}],
        "tls_config": {"ca_file": save("ca.crt", secret(ca["secret"])), "server_name": server_name}}


def ask(path):
    with urllib.request.urlopen(f"http://{LISTEN}/api/v1/{path}", timeout=60) as answer:
        return json.load(answer)["data"]


def problem():
    """Returns what Prometheus does not see yet, or None."""
    for target in ask("targets")["activeTargets"]:
        if target["health"] != "up":
            return f"{target['scrapeUrl']} is {target['health']}: {target['lastError']}"
    for query, want in (('up{job="kingbus"}', "3"), ("kingbus_ready", "3"), ("kingbus_source_connected", "1")):
        got = [r["value"][1] for r in ask("query?query=" + urllib.parse.quote(f"sum({query})"))["result"]]
        if got != [want]:
            return f"the sum of {query} is {got}, not {want}"
    rules = [rule for group in ask("rules")["groups"] for rule in group["rules"]]
    for rule in rules:
        if rule["health"] != "ok" or rule["state"] == "firing":
            return f"{rule['name']} is {rule['health']} and {rule['state']}: {rule.get('lastError')}"
    return None if rules else "there are no rules"


def check_rights(job):
    """The token of Prometheus can neither change the cluster nor read the binlog."""
    tls = job["tls_config"]
    headers = {"Authorization": "Bearer " + job["authorization"]["credentials"], "Content-Type": "application/json"}
    for target in job["static_configs"][0]["targets"]:
        for method, path in (("POST", "/api/v1/source/stop"), ("GET", "/api/v1/binlogs/binlog.000001")):
            pod = http.client.HTTPConnection(target)
            pod.sock = ssl.create_default_context(cafile=tls["ca_file"]).wrap_socket(
                socket.create_connection((pod.host, pod.port), 60), server_hostname=tls["server_name"])
            pod.request(method, path, headers=headers)
            status = pod.getresponse().status
            pod.close()
            check(status == 403, f"{method} {path} with the token of Prometheus: {status} from {target}")


def main():
    [monitor] = get("servicemonitors", "--selector", SELECTOR)["items"]
    [rules] = get("prometheusrules", "--selector", SELECTOR)["items"]
    job = scrape_config(monitor)
    config = save("prometheus.yml", json.dumps({
        "global": {"scrape_interval": "2s", "evaluation_interval": "2s"}, "scrape_configs": [job],
        "rule_files": [save("rules.yml", json.dumps(rules["spec"]))]}))
    prometheus = subprocess.Popen([sys.argv[1], "--config.file", config, "--storage.tsdb.path", f"{FOLDER}/data",
                                   "--web.listen-address", LISTEN, "--log.level", "error"])
    try:
        deadline = time.time() + 120
        while True:
            try:
                wrong = problem()
            except OSError as error:  # it is starting
                wrong = error
            if wrong is None:
                break
            check(time.time() < deadline and prometheus.poll() is None, wrong)
            time.sleep(0.5)
    finally:
        prometheus.kill()
        prometheus.wait()
    check_rights(job)
    print("== Prometheus scrapes each pod with a token that only reads")


with tempfile.TemporaryDirectory() as FOLDER:
    main()
