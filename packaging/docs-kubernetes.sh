# Prepares Kubernetes on the host c1, on which docs-check.sh runs docs/kubernetes.md. This script is
# sourced.
#
# The API server, its controllers, the scheduler, kubectl and helm are the real ones, from conda-forge.
# The machines exist only in the API server, and docs-kubelet.py runs their pods. `kubectl exec` is
# replaced, because it needs a kubelet.

kubernetes_programs=${KINGBUS_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kingbus}/kubernetes

# fetch_kubernetes installs the programs into the cache, while there is a network.
fetch_kubernetes() {
	[ -e "$kubernetes_programs/done" ] && return
	say "Kubernetes into $kubernetes_programs"
	rm -rf "$kubernetes_programs"
	micromamba create --yes --quiet --prefix "$kubernetes_programs" --override-channels --channel conda-forge \
		kubernetes-server kubernetes-client kubernetes-helm etcd >/dev/null || fail "micromamba: no Kubernetes"
	touch "$kubernetes_programs/done"
}

# unit NAME COMMAND…: a service of c1.
unit() {
	local name=$1
	shift
	printf '[Service]\nExecStart=%s\nUser=root\nUMask=0022\nRestartSec=1\n' "$kubernetes_programs/bin/$*" |
		put c1 "/usr/lib/systemd/system/$name.service"
	on c1 systemctl start "$name"
}

stop_kubernetes() {
	kill "$kubelet" # its pods end, too
	on c1 systemctl stop kube-scheduler kube-controller-manager kube-apiserver etcd
}

kubernetes() {
	local api=https://10.77.0.31:6443 k8s=/etc/kubernetes name
	mkdir -p /mnt/pods /mnt/volumes /mnt/image
	cp /mnt/db1/etc/hosts /mnt/hosts
	ip address add 10.77.0.254/24 dev switch
	echo 'docs-check,admin,admin,system:masters' | put c1 $k8s/tokens
	openssl genrsa -out /mnt/c1$k8s/accounts.key 2048 2>/dev/null
	put c1 $k8s/config <<-END
		apiVersion: v1
		kind: Config
		current-context: docs
		contexts: [{name: docs, context: {cluster: docs, user: admin}}]
		clusters: [{name: docs, cluster: {server: "$api", insecure-skip-tls-verify: true}}]
		users: [{name: admin, user: {token: docs-check}}]
	END
	mkdir -p /mnt/c1/root/.kube
	cp /mnt/c1$k8s/config /mnt/c1/root/.kube/config
	put c1 /usr/local/bin/kubectl 755 <<-END
		#!/bin/bash
		# kubectl exec [-i] POD -- COMMAND…
		if [ "\$1" = exec ]; then
		  shift; [ "\$1" != -i ] || shift
		  pod=\$1; shift 2
		  exec python3 $PWD/packaging/docs-kubelet.py exec /srv/hosts/pods "\$pod" "\$@"
		fi
		exec $kubernetes_programs/bin/kubectl "\$@"
	END
	ln -s "$kubernetes_programs/bin/helm" /mnt/c1/usr/local/bin/helm
	unit etcd etcd --data-dir /var/lib/etcd --unsafe-no-fsync
	unit kube-apiserver kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir $k8s/certificates \
		--advertise-address 10.77.0.31 --bind-address 10.77.0.31 --token-auth-file $k8s/tokens --authorization-mode AlwaysAllow \
		--service-cluster-ip-range 10.78.0.0/16 --service-account-issuer https://kubernetes \
		--service-account-key-file $k8s/accounts.key --service-account-signing-key-file $k8s/accounts.key \
		--disable-admission-plugins TaintNodesByCondition
	for _ in $(seq 600); do
		on c1 kubectl get --raw /readyz >/dev/null 2>&1 && break
		sleep 0.2
	done
	unit kube-controller-manager kube-controller-manager --kubeconfig $k8s/config --leader-elect=false \
		--controllers '*,-node-lifecycle-controller'
	unit kube-scheduler kube-scheduler --kubeconfig $k8s/config --leader-elect=false
	for name in m1 m2 m3; do
		cat <<-END
			apiVersion: v1
			kind: Node
			metadata: {name: $name, labels: {kubernetes.io/hostname: $name}}
			status:
			  allocatable: {cpu: "8", memory: 64Gi, pods: "100"}
			  capacity: {cpu: "8", memory: 64Gi, pods: "100"}
			  conditions: [{type: Ready, status: "True"}]
			---
		END
	done | put c1 $k8s/machines.yaml
	on c1 kubectl apply --filename $k8s/machines.yaml >/dev/null
	python3 packaging/docs-kubelet.py run "$api" "$package/kingbus-image.tar" >/mnt/kubelet.log 2>&1 &
	kubelet=$!
}
