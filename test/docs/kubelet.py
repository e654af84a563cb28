"""Runs the pods of a real API server on the hosts of test/docs/check.sh, in place of a kubelet, a storage
provisioner and cluster DNS.

Each pod is a set of namespaces with an address of its own. It runs the command of its container, with the
user, the environment, the files and the volumes that the API server says, in the root of the image.

    test/docs/kubelet.py run SERVER IMAGE     until it is killed; IMAGE is an OCI archive
    test/docs/kubelet.py exec PODS POD COMMAND  runs a command in a pod; PODS is the folder with their files
"""
import base64
import glob
import json
import os
import re
import shutil
import ssl
import subprocess
import sys
import tarfile
import time
import urllib.error
import urllib.request

PODS = "/mnt/pods"
IMAGE = "/mnt/image"  # the root of the image
NSENTER = shutil.which("nsenter")
TRUST = ssl._create_unverified_context()  # the server is in the same network namespaces


def api(method, path, body=None, kind="application/json"):
    request = urllib.request.Request(
        SERVER + path, method=method, data=None if body is None else json.dumps(body).encode(),
        headers={"Authorization": "Bearer docs-check", "Content-Type": kind})
    with urllib.request.urlopen(request, context=TRUST, timeout=60) as answer:
        return json.load(answer)


def items(path):
    return api("GET", path)["items"]


def sh(*command, **options):
    return subprocess.run(command, check=True, **options)


class Pod:
    """A running pod. The folder of its files has the name of the pod."""

    used = 0

    def __init__(self, spec):
        self.name = spec["metadata"]["name"]
        self.uid = spec["metadata"]["uid"]
        self.namespace = spec["metadata"]["namespace"]
        self.container = spec["spec"]["containers"][0]
        self.security = spec["spec"]["securityContext"]
        self.labels = spec["metadata"]["labels"]
        Pod.used += 1
        self.ip = f"10.77.0.{100 + Pod.used}"
        self.net = f"pod{Pod.used}"
        self.dir = f"{PODS}/{self.uid}"
        self.root = f"{self.dir}/root"
        self.ready, self.failed, self.next = False, 0, 0.0
        self.started = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        self.make(spec)
        self.start()

    def make(self, spec):
        for folder in ("root", "up", "work"):
            os.makedirs(f"{self.dir}/{folder}")
        sh("mount", "-t", "overlay", "pod", "-o",
           f"lowerdir={IMAGE},upperdir={self.dir}/up,workdir={self.dir}/work", self.root)
        open(f"{self.dir}/hosts", "w").close()
        os.makedirs(f"{self.root}/etc", exist_ok=True)
        open(f"{self.root}/etc/hosts", "w").close()
        sh("mount", "--bind", f"{self.dir}/hosts", f"{self.root}/etc/hosts")
        for folder in ("proc", "dev"):
            os.makedirs(f"{self.root}/{folder}", exist_ok=True)
        sh("mount", "--rbind", "/dev", f"{self.root}/dev")
        volumes = {v["name"]: v for v in spec["spec"]["volumes"]}
        for mount in self.container["volumeMounts"]:
            source = self.volume(volumes[mount["name"]])
            os.makedirs(self.root + mount["mountPath"], exist_ok=True)
            sh("mount", "--bind", source, self.root + mount["mountPath"])
        if self.container["securityContext"].get("readOnlyRootFilesystem"):
            sh("mount", "-o", "remount,bind,ro", self.root)
        sh("ip", "netns", "add", self.net)
        sh("ip", "link", "add", self.net, "type", "veth", "peer", "name", "eth0", "netns", self.net)
        sh("ip", "link", "set", self.net, "master", "switch", "up")
        for command in ("link set lo up", f"address add {self.ip}/24 dev eth0", "link set eth0 up"):
            sh("ip", "-n", self.net, *command.split())

    def volume(self, volume):
        """Returns the folder of a volume, with the permissions that fsGroup gives it."""
        group = self.security["fsGroup"]
        if "persistentVolumeClaim" in volume:
            claim = api("GET", f"/api/v1/namespaces/{self.namespace}/persistentvolumeclaims/"
                        + volume["persistentVolumeClaim"]["claimName"])
            folder = api("GET", "/api/v1/persistentvolumes/" + claim["spec"]["volumeName"])["spec"]["hostPath"]["path"]
            sh("chgrp", "-R", str(group), folder)
            sh("chmod", "-R", "g+rwX", folder)
            sh("find", folder, "-type", "d", "-exec", "chmod", "g+s", "{}", "+")
            return folder
        folder = f"{self.dir}/{volume['name']}"
        os.makedirs(f"{folder}/..1")  # each file is a link through ..data, as a kubelet makes it
        os.symlink("..1", f"{folder}/..data")
        secret = api("GET", f"/api/v1/namespaces/{self.namespace}/secrets/{volume['secret']['secretName']}")
        for name, text in secret["data"].items():
            os.symlink(f"..data/{name}", f"{folder}/{name}")
            with open(f"{folder}/{name}", "wb") as f:
                f.write(base64.b64decode(text))
            os.chown(f"{folder}/{name}", 0, group)
            os.chmod(f"{folder}/{name}", volume["secret"]["defaultMode"] | 0o440)
        return folder

    def env(self):
        out = dict(kv.split("=", 1) for kv in CONFIG["Env"])
        for v in self.container["env"]:
            source = v.get("valueFrom", {})
            if "fieldRef" in source:
                fields = {"metadata.name": self.name, "metadata.namespace": self.namespace}
                out[v["name"]] = fields[source["fieldRef"]["fieldPath"]]
            elif "configMapKeyRef" in source:
                ref = source["configMapKeyRef"]
                data = api("GET", f"/api/v1/namespaces/{self.namespace}/configmaps/{ref['name']}")["data"]
                out[v["name"]] = data[ref["key"]]
            else:
                out[v["name"]] = re.sub(r"\$\((\w+)\)", lambda m: out.get(m[1], m[0]), v.get("value", ""))
        return out

    def start(self):
        command = self.container.get("command", CONFIG["Entrypoint"]) + self.container.get("args", CONFIG["Cmd"])
        env = self.env()
        user = f"--userspec={self.security['runAsUser']}:{self.security['runAsGroup']}"
        script = """set -e; hostname "$1"; mount -t proc proc "$2/proc"; chroot=$(command -v chroot)
            root=$2 user=$3 PATH=$4; shift 4; exec "$chroot" "$user" "$root" "$@" """
        with open(f"/mnt/{self.name}.log", "a") as log:
            self.process = subprocess.Popen(
                ["ip", "netns", "exec", self.net, "unshare", "--pid", "--mount", "--uts", "--fork", "--kill-child",
                 "sh", "-c", script, "sh", self.name, self.root, user, env["PATH"], *command],
                env=dict(env, PATH=os.environ["PATH"]), stdout=log, stderr=log)
        with open(f"{PODS}/{self.name}.json", "w") as f:
            json.dump({"pid": self.process.pid, "security": self.security, "env": env}, f)

    def probe(self):
        if time.time() < self.next:
            return
        probe = self.container["readinessProbe"]
        self.next = time.time() + probe["periodSeconds"]
        try:
            ok = self.get(probe) if "httpGet" in probe else self.execute(probe)
        except (subprocess.TimeoutExpired, IndexError, OSError):
            ok = False
        self.failed = 0 if ok else self.failed + 1
        if ok or self.failed >= probe["failureThreshold"]:
            self.ready = ok

    def execute(self, probe):
        command = enter(self.process.pid, self.security, probe["exec"]["command"])
        return subprocess.run(command, timeout=probe["timeoutSeconds"], capture_output=True, env=self.env()).returncode == 0

    def get(self, probe):
        """Asks the address of the pod. A kubelet sends no token, and accepts any certificate."""
        get = probe["httpGet"]
        port = {p["name"]: p["containerPort"] for p in self.container["ports"]}[get["port"]]
        url = f"{get['scheme'].lower()}://{self.ip}:{port}{get['path']}"
        with urllib.request.urlopen(url, context=TRUST, timeout=probe["timeoutSeconds"]) as answer:
            return answer.status == 200

    def report(self):
        now = self.started
        conditions = [{"type": t, "status": "True" if s else "False", "lastTransitionTime": now} for t, s in (
            ("PodScheduled", True), ("Initialized", True), ("ContainersReady", self.ready), ("Ready", self.ready))]
        status = {
            "phase": "Running", "podIP": self.ip, "podIPs": [{"ip": self.ip}], "startTime": now, "conditions": conditions,
            "containerStatuses": [{
                "name": self.container["name"], "image": self.container["image"], "imageID": "", "restartCount": 0,
                "ready": self.ready, "started": True, "state": {"running": {"startedAt": now}}}]}
        api("PATCH", f"/api/v1/namespaces/{self.namespace}/pods/{self.name}/status", {"status": status},
            "application/merge-patch+json")

    def stop(self):
        """Ends the pod as a kubelet does it, and removes it from the API server."""
        try:
            os.kill(first(self.process.pid), 15)
            self.process.wait(30)
        except (IndexError, FileNotFoundError, ProcessLookupError, subprocess.TimeoutExpired):
            self.process.kill()
            self.process.wait()
        sh("ip", "netns", "delete", self.net)
        sh("umount", "--recursive", "--lazy", self.root)
        shutil.rmtree(self.dir, ignore_errors=True)
        api("DELETE", f"/api/v1/namespaces/{self.namespace}/pods/{self.name}", {"gracePeriodSeconds": 0})


def first(pid):
    """Returns process 1 of a pod. pid is that of unshare, its parent."""
    with open(f"/proc/{pid}/task/{pid}/children") as f:
        return int(f.read().split()[0])


def enter(pid, security, command):
    return [NSENTER, f"--target={first(pid)}", "--mount", "--uts", "--net", "--pid", "--root", "--wd=/",
            f"--setuid={security['runAsUser']}", f"--setgid={security['runAsGroup']}", "--", *command]


def unpack(archive):
    """Unpacks the image, and returns its configuration."""
    with tarfile.open(archive) as tar:
        manifest = json.load(tar.extractfile("manifest.json"))[0]
        with tarfile.open(fileobj=tar.extractfile(manifest["Layers"][0])) as layer:
            layer.extractall(IMAGE, numeric_owner=True)
        return json.load(tar.extractfile(manifest["Config"]))["config"]


def provision():
    """Creates a volume for each claim that has none."""
    for claim in items("/api/v1/persistentvolumeclaims"):
        name = "pv-" + claim["metadata"]["uid"]
        if claim["status"].get("phase") != "Pending" or os.path.exists(f"/mnt/volumes/{name}"):
            continue
        os.makedirs(f"/mnt/volumes/{name}/lost+found", mode=0o700)  # as on a new ext4
        api("POST", "/api/v1/persistentvolumes", {
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name},
            "spec": {"capacity": {"storage": claim["spec"]["resources"]["requests"]["storage"]},
                     "accessModes": claim["spec"]["accessModes"], "hostPath": {"path": f"/mnt/volumes/{name}"},
                     "persistentVolumeReclaimPolicy": "Retain", "storageClassName": claim["spec"]["storageClassName"],
                     "claimRef": {"namespace": claim["metadata"]["namespace"], "name": claim["metadata"]["name"]}}})


def names(pods):
    """Writes what cluster DNS would answer into the files hosts: of all pods and of the other hosts."""
    lines = []
    for service in items("/api/v1/services"):
        spec, name = service["spec"], service["metadata"]["name"]
        found = [p for p in pods if p.namespace == service["metadata"]["namespace"]
                 and spec.get("selector") and spec["selector"].items() <= p.labels.items()
                 and (p.ready or spec.get("publishNotReadyAddresses"))]
        if spec.get("clusterIP") == "None":
            lines += [f"{p.ip} {p.name}.{name}" for p in found]
        elif found:
            lines.append(f"{found[0].ip} {name} {name}.{found[0].namespace}.svc")
    with open("/mnt/hosts") as f:
        text = f.read() + "".join(line + "\n" for line in lines)
    for file in [p.dir + "/hosts" for p in pods] + glob.glob("/mnt/*/etc/hosts"):
        with open(file) as f:
            same = f.read() == text
        if not same:
            with open(file, "w") as f:
                f.write(text)


def run():
    pods = {}
    while True:
        try:
            provision()
            wanted = {p["metadata"]["uid"]: p for p in items("/api/v1/pods") if p["spec"].get("nodeName")}
            for uid in [u for u in pods if u not in wanted or "deletionTimestamp" in wanted[u]["metadata"]]:
                pods.pop(uid).stop()
            for uid, spec in wanted.items():
                if uid not in pods and "deletionTimestamp" not in spec["metadata"]:
                    pods[uid] = Pod(spec)
            names(list(pods.values()))
            for pod in pods.values():
                if pod.process.poll() is not None:
                    pod.ready = False
                    pod.start()
                pod.probe()
                pod.report()
        except urllib.error.URLError as error:  # the server is starting, or an object has just gone
            print(error, file=sys.stderr, flush=True)
        time.sleep(0.2)


if sys.argv[1] == "run":
    SERVER = sys.argv[2]
    CONFIG = unpack(sys.argv[3])
    run()
else:
    with open(f"{sys.argv[2]}/{sys.argv[3]}.json") as f:
        pod = json.load(f)
    os.execve(NSENTER, enter(pod["pid"], pod["security"], sys.argv[4:]), pod["env"])
