"""Steps that check rendered manifests, for values whose effect needs a real kubelet or network."""

import json

from ..support.process import run
from .release import CHART, NAME, NAMESPACE


def render(values, name="rendered", namespace="default", chart=CHART, validation="server"):
    """Returns the chart's objects, hooks included, after a dry run of their creation."""
    values = json.dumps({"existingSecret": "given", **values})
    text = run("helm", "template", name, chart, f"--namespace={namespace}", "--values=-", input=values).stdout
    created = run("kubectl", "create", f"--dry-run={validation}", "--filename=-", '--output=jsonpath={@}{"\\n"}', input=text)
    return [json.loads(line) for line in created.stdout.splitlines()]


def pods(objects):
    """Returns the pods and pod templates, by component."""
    found = [o["spec"].get("template", o) for o in objects if o["kind"] in ("Job", "Pod", "StatefulSet")]
    return {pod["metadata"]["labels"]["app.kubernetes.io/component"]: pod for pod in found}


def first(objects, kind):
    return next(o for o in objects if o["kind"] == kind)


def selects(selector, pod):
    return selector["matchLabels"].items() <= pod["metadata"]["labels"].items()


# The API server admits a pod only if its service account exists.
ACCOUNT = {"serviceAccount": {"existing": "default"}}


def pod_settings(_):
    limits, marks, overrides = {"cpu": "2", "memory": "1Gi"}, {"team": "a", "mesh": "on"}, {"mesh": "off"}
    values = {"resources": {"limits": limits}, "podLabels": marks, "podAnnotations": marks}
    found = pods(render({**ACCOUNT, **values, "jobs": {"podLabels": overrides, "podAnnotations": overrides}}))
    assert set(found) == {"node", "bootstrap", "pre-upgrade", "pre-rollback", "rollout", "test"}
    for component, pod in found.items():
        spec = pod["spec"]
        expected = marks if component == "node" else {**marks, **overrides}
        assert all(expected.items() <= pod["metadata"][field].items() for field in ("labels", "annotations")), pod
        assert all(c["resources"]["limits"] == limits for c in spec["containers"] + spec.get("initContainers", [])), pod
        assert spec["serviceAccountName"] == "default"
        assert spec["automountServiceAccountToken"] == (component in ("bootstrap", "rollout"))
        assert spec["dnsConfig"]["options"] == [{"name": "ndots", "value": "5"}]

    objects = render({"serviceAccount": {"annotations": {"role": "backups"}}}, validation="client")
    accounts = {o["metadata"]["name"]: o["metadata"]["annotations"] for o in objects if o["kind"] == "ServiceAccount"}
    for component in ("node", "bootstrap"):
        assert accounts[pods(objects)[component]["spec"]["serviceAccountName"]] == {"role": "backups"}


def jobs_need_no_spare_machine(_):
    """https://github.com/openebs/mayastor-extensions/pull/672: etcd's hook had the nodes' anti-affinity."""
    found = pods(render(ACCOUNT))
    (term,) = found.pop("node")["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    assert not any("affinity" in pod["spec"] or selects(term["labelSelector"], pod) for pod in found.values())


def network_settings(_):
    clients = [{"namespaceSelector": {"matchLabels": {"team": "a"}}}]
    objects = render({**ACCOUNT, "clusterDomain": "corp.test", "networkPolicy": {"enabled": True, "clients": clients}})
    own, others = first(objects, "NetworkPolicy")["spec"]["ingress"]
    assert all(selects(own["from"][0]["podSelector"], pod) for pod in pods(objects).values())
    assert others == {"from": clients, "ports": [{"port": 7600, "protocol": "TCP"}]}
    assert "rendered-evermind.default.svc.corp.test" in json.dumps(pods(objects)["node"])


def redis_port(_):
    assert "7800" not in json.dumps([o["spec"]["ports"] for o in render(ACCOUNT) if o["kind"] == "Service"])
    objects = render({**ACCOUNT, "redis": {"enabled": True}, "networkPolicy": {"enabled": True}})
    (node,) = pods(objects)["node"]["spec"]["containers"]
    assert {"name": "EVERMIND_REDIS_LISTEN", "value": "[::]:7800"} in node["env"]
    (name,) = [port["name"] for port in node["ports"] if port["containerPort"] == 7800]
    for service in (o for o in objects if o["kind"] == "Service"):
        assert (7800, name) in [(port["port"], port["targetPort"]) for port in service["spec"]["ports"]]
    assert {"port": 7800, "protocol": "TCP"} in first(objects, "NetworkPolicy")["spec"]["ingress"][1]["ports"]


def large_numbers(_):
    """Helm reads the numbers of a values file as floats."""
    values = {
        "existingSecret": "given",
        "config": {"max-connections": 1_000_000},
        "metrics": {
            "prometheusRule": True,
            "maxWaitSeconds": 2_000_000,
            "jobThresholds": [{"maxAgeSeconds": 2_678_400, "maxHeldSeconds": "Inf"}],
        },
        "resources": {"limits": {"memory": 4_000_000_000}},
        "podSecurityContext": {"runAsUser": 1_000_680_000},
        "tolerations": [{"tolerationSeconds": 5_000_000}],
    }
    text = run("helm", "template", CHART, "--values=-", input=json.dumps(values)).stdout
    assert "e+0" not in text, [line for line in text.splitlines() if "e+0" in line]
    for expected in ('value: "1000000"', "vector(2000000)", "vector(2678400)", "vector(Inf)", "runAsUser: 1000680000"):
        assert expected in text, expected


def supersede_flag(_):
    objects = render({**ACCOUNT, "bootstrap": {"lostCluster": "0000000a", "supersede": ["0000000a", "12345678"]}})
    assert "--supersede=0000000a,12345678" in pods(objects)["bootstrap"]["spec"]["containers"][0]["args"]


def names_that_are_not_yaml_strings(release):
    release.kubectl("create", "namespace", "1234")
    run("kubectl", "create", "serviceaccount", "5", "--namespace=1234")
    values = {"existingSecret": "6", "tls": {"existingSecret": "7"}, "serviceAccount": {"existing": "5"}}
    assert render(values, name="on", namespace="1234")


def next_chart_version(release):
    """https://github.com/hashicorp/consul-helm/issues/86: the chart's version was in an immutable field."""
    run("helm", "package", CHART, "--version=99.0.0", "--app-version=99.0.0", cwd=release.kubelet.directory)
    chart = release.kubelet.directory / "evermind-99.0.0.tgz"
    expected = first(render({}, NAME, NAMESPACE, chart, validation="client"), "StatefulSet")
    run("kubectl", "replace", "--dry-run=server", "--filename=-", input=json.dumps(expected))


STEPS = [
    pod_settings,
    jobs_need_no_spare_machine,
    network_settings,
    redis_port,
    large_numbers,
    supersede_flag,
    names_that_are_not_yaml_strings,
    next_chart_version,
]
