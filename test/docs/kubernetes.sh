# Prepares Kubernetes on the host c1, on which test/docs/check.sh runs docs/kubernetes.md. This script is
# sourced.
#
# The API server, its controllers, the scheduler, kubectl and helm are the real ones, from conda-forge.
# The machines exist only in the API server, and test/docs/kubelet.py runs their pods. `kubectl exec` is
# replaced, because it needs a kubelet.
#
# The source commits transactions from the first step of the page to the last. Then the binlog of each pod
# is compared with the source's, and a real Prometheus scrapes the pods. Meanwhile, r1 is a replica of
# the service.

kubernetes_programs=${KINGBUS_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kingbus}/kubernetes
prometheus_programs=${kubernetes_programs%/*}/prometheus
# The module of the Prometheus operator has the schemas of its objects.
prometheus_operator=github.com/prometheus-operator/prometheus-operator@v0.85.0

# conda_forge FOLDER PACKAGE… installs packages, once.
conda_forge() {
	local folder=$1
	shift
	[ -e "$folder/done" ] && return
	say "$* into $folder"
	rm -rf "$folder"
	micromamba create --yes --quiet --prefix "$folder" --override-channels --channel conda-forge "$@" >/dev/null ||
		fail "micromamba: no $*"
	touch "$folder/done"
}

# fetch_kubernetes installs the programs into the cache, while there is a network.
fetch_kubernetes() {
	conda_forge "$kubernetes_programs" kubernetes-server kubernetes-client kubernetes-helm etcd
	conda_forge "$prometheus_programs" prometheus
	go mod download "$prometheus_operator"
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
	[ -e /mnt/stop-writes ] || fail "the pods were not compared with the source: the page has no section Uninstall"
	on c1 systemctl stop kube-scheduler kube-controller-manager kube-apiserver etcd
	# The next pages get the source and r1 as they were.
	on r1 systemctl stop mysql
	rm -r /mnt/r1/var/lib/mysql /mnt/r1/etc/mysql/conf.d/replica.cnf
	mv /mnt/r1/var/lib/mysql.before /mnt/r1/var/lib/mysql
	on r1 systemctl start mysql
	on db1 mysql --execute 'DROP DATABASE writes; DROP USER kingbus; RESET BINARY LOGS AND GTIDS'
}

# write commits up to 50 transactions per second, and ends a binlog file after each 200. It stops when
# /mnt/stop-writes exists.
write() {
	local n=0
	echo 'CREATE DATABASE writes; CREATE TABLE writes.t (n INT PRIMARY KEY, b BLOB);'
	until [ -e /mnt/stop-writes ]; do
		n=$((n + 1))
		echo "INSERT INTO writes.t VALUES ($n, RANDOM_BYTES(1000));"
		[ $((n % 200)) != 0 ] || echo 'FLUSH BINARY LOGS;'
		sleep 0.02
	done
	echo 'FLUSH BINARY LOGS;'
}

# kubernetes_heading HEADING runs before each section of the page.
kubernetes_heading() {
	case $1 in
	'## Turn on TLS and monitoring') start_replica ;;
	'## Uninstall')
		touch /mnt/stop-writes
		wait "$writer" || fail "the writes on db1 ended early"
		compare_binlogs
		compare_replica
		on c1 python3 "$PWD/test/docs/prometheus.py" "$prometheus_programs/bin/prometheus" ||
			fail "Prometheus does not monitor the pods"
		;;
	esac
}

start_replica() {
	on r1 systemctl stop mysql
	cp -a /mnt/r1/var/lib/mysql /mnt/r1/var/lib/mysql.before
	printf '[mysqld]\nserver_id = 2\ngtid_mode = ON\nenforce_gtid_consistency = ON\n' | put r1 /etc/mysql/conf.d/replica.cnf
	on r1 systemctl start mysql
	on r1 mysql --execute "CHANGE REPLICATION SOURCE TO SOURCE_HOST='kingbus', SOURCE_PORT=3307, SOURCE_USER='repl',
		SOURCE_PASSWORD='repl-secret', SOURCE_SSL=1, SOURCE_AUTO_POSITION=1, SOURCE_CONNECT_RETRY=2,
		SOURCE_RETRY_COUNT=1000; START REPLICA"
}

compare_replica() {
	local gtids state='CHECKSUM TABLE writes.t; SELECT @@gtid_executed'
	gtids=$(on db1 mysql --skip-column-names --execute 'SELECT @@gtid_executed')
	on r1 mysql --execute "DO WAIT_FOR_EXECUTED_GTID_SET('$gtids', 120)"
	[ "$(on r1 mysql --execute "$state")" = "$(on db1 mysql --execute "$state")" ] ||
		fail "r1 differs from the source: $(on r1 mysql --vertical --execute 'SHOW REPLICA STATUS')"
	say "the replica of the service has the source's rows"
}

# compare_binlogs reads the finished binlog files from each pod as a client, and compares them with the
# files of the source.
compare_binlogs() {
	local source=/mnt/db1/var/lib/mysql files pod file rows deadline=$((SECONDS + 120))
	files=$(on db1 mysql --skip-column-names --execute 'SHOW BINARY LOGS' | cut -f1 | head -n -1)
	[ "$(wc -l <<<"$files")" -gt 1 ] || fail "the source has hardly written anything: $files"
	for pod in kingbus-0 kingbus-1 kingbus-2; do
		mkdir "/mnt/c1/root/$pod"
		until on c1 mysqlbinlog --read-from-remote-server --host=$pod.kingbus-nodes --port=3307 --user=repl \
			--password=repl-secret --raw --result-file=$pod/ $files 2>/mnt/mysqlbinlog.log &&
			(for file in $files; do cmp "$source/$file" "/mnt/c1/root/$pod/$file" || exit; done) >>/mnt/mysqlbinlog.log 2>&1; do
			[ $SECONDS -lt $deadline ] || fail "$pod does not have the binlog of the source: $(cat /mnt/mysqlbinlog.log)"
			sleep 0.5 # it may still lack the last events
		done
	done
	rows=$(on db1 mysql --skip-column-names --execute 'SELECT COUNT(*) FROM writes.t')
	say "each pod has the source's $(wc -l <<<"$files") files with $rows inserts, $(cd $source && cat $files | wc -c) bytes"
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
		  exec python3 $PWD/test/docs/kubelet.py exec /srv/hosts/pods "\$pod" "\$@"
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
	put c1 $k8s/storage.yaml <<-END
		apiVersion: storage.k8s.io/v1
		kind: StorageClass
		metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
		provisioner: kubernetes.io/no-provisioner
		allowVolumeExpansion: true
	END
	on c1 kubectl apply --filename $k8s/machines.yaml --filename $k8s/storage.yaml >/dev/null
	for name in servicemonitors prometheusrules; do
		on c1 kubectl create --filename \
			"$(go env GOMODCACHE)/$prometheus_operator/example/prometheus-operator-crd/monitoring.coreos.com_$name.yaml" >/dev/null
	done
	write | on db1 mysql &
	writer=$!
	python3 test/docs/kubelet.py run "$api" "$package/kingbus-image.tar" >/mnt/kubelet.log 2>&1 &
	kubelet=$!
}
