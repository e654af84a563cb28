# Prepares the host c1, on which test/docs/check.sh runs docs/cdc.md. This script is sourced.
#
# The root of c1 is an overlay on the root of this machine, which has a JDK, Python, Node.js and Go.
# test/cdc/build.sh has built the CDC tools. c1 also has a Kafka with Kafka Connect, and
# a MySQL server. Some programs of the tools are not in Maven. These scripts replace them, and run
# the same classes with the same settings:
#
#   kafka-console-consumer.sh    Kafka's class
#   sql-client.sh, flink         run the statements of a file in a local Flink, and cancel them
#   maxwell                      Maxwell's class
#   startup.sh, stop.sh          canal's server with conf/example/instance.properties, and a client
#                                that writes what it gets to logs/client.log

# modules fetches the Go modules that the page of go-mysql needs, because c1 has no network. A new
# module needs more of them than the client that build.sh builds.
modules() {
	local module folder
	module=$(sed -n 's/^ *go get //p' docs/cdc.md)
	folder=$(mktemp -d)
	(cd "$folder" && go mod init follow && go get "$module") >"$folder/log" 2>&1 || fail "go get: $(tail -5 "$folder/log")"
	rm -r "$folder"
}

# class FILE CLASS FOLDER...: writes a program that runs a class with the libraries of the folders.
class() {
	local file=$1 name=$2 path='' folder
	shift 2
	for folder; do path+=:/opt/cdc/java/$folder; done
	printf '#!/bin/sh\nexec java -Xmx512m -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=error --add-opens=java.base/java.util=ALL-UNNAMED --add-opens=java.base/java.lang=ALL-UNNAMED -cp "%s" %s "$@"\n' \
		"${path#:}" "$name" | put c1 "/usr/local/bin/$file" 755
}

kafka() {
	local unit
	class kafka-console-consumer.sh org.apache.kafka.tools.consumer.ConsoleConsumer 'kafka/lib/*'
	class kafka-storage.sh kafka.tools.StorageTool 'kafka/lib/*'
	class kafka-server-start.sh kafka.Kafka 'kafka/lib/*'
	class connect-distributed.sh org.apache.kafka.connect.cli.ConnectDistributed 'kafka/lib/*'
	put c1 /etc/kafka/server.properties <<-END
		process.roles=broker,controller
		node.id=1
		controller.quorum.voters=1@c1:9093
		listeners=PLAINTEXT://c1:9092,CONTROLLER://c1:9093
		controller.listener.names=CONTROLLER
		log.dirs=/var/lib/kafka
		offsets.topic.replication.factor=1
		group.initial.rebalance.delay.ms=0
	END
	put c1 /etc/kafka/connect.properties <<-END
		bootstrap.servers=c1:9092
		listeners=http://c1:8083
		group.id=connect
		plugin.path=/opt/cdc/java/debezium
		key.converter=org.apache.kafka.connect.json.JsonConverter
		value.converter=org.apache.kafka.connect.json.JsonConverter
		key.converter.schemas.enable=false
		value.converter.schemas.enable=false
		offset.flush.interval.ms=1000
		config.storage.topic=connect-configs
		offset.storage.topic=connect-offsets
		status.storage.topic=connect-status
		config.storage.replication.factor=1
		offset.storage.replication.factor=1
		status.storage.replication.factor=1
	END
	for unit in 'kafka kafka-server-start.sh /etc/kafka/server.properties' \
		'kafka-connect connect-distributed.sh /etc/kafka/connect.properties'; do
		printf '[Service]\nExecStart=/usr/local/bin/%s\nUser=root\nUMask=0022\nRestartSec=1\n' "${unit#* }" |
			put c1 "/usr/lib/systemd/system/${unit%% *}.service"
	done
	on c1 kafka-storage.sh format -t MkU3OEVBNTcwNTJENDM2Qk -c /etc/kafka/server.properties >/mnt/kafka.log 2>&1 ||
		fail "kafka-storage.sh: $(tail -5 /mnt/kafka.log)"
	on c1 systemctl start kafka
	on c1 systemctl start kafka-connect # it waits for Kafka
}

flink() {
	local jar connectors=()
	for jar in "$tools"/java/flink/lib/flink-connector-*.jar; do # they replace classes of Debezium
		connectors+=("flink/lib/$(basename "$jar")")
	done
	class sql-client SqlClient flink/classes "${connectors[@]}" 'flink/lib/*'
	put c1 /usr/local/bin/sql-client.sh 755 <<-'END'
		#!/bin/sh
		sql-client "$@" >changes.log 2>flink.log </dev/null &
		echo $! >/run/flink.pid
	END
	put c1 /usr/local/bin/flink 755 <<-'END'
		#!/bin/sh
		case $1 in
		list) echo "$(date '+%d.%m.%Y %T') : $(ls -t checkpoints | head -1) : insert-into_default_catalog.default_database.changes (RUNNING)" ;;
		cancel) kill "$(cat /run/flink.pid)" ;;
		esac
	END
}

canal() {
	put c1 /opt/canal/bin/startup.sh 755 <<-'END'
		#!/bin/sh
		cd "$(dirname "$0")/.." && mkdir -p logs
		value() { sed -n "s/^canal.instance.$1 *= *//p" conf/example/instance.properties; }
		export CDC_HOST="$(value master.address | cut -d: -f1)" CDC_PORT="$(value master.address | cut -d: -f2)" \
			CDC_USER="$(value dbUsername)" CDC_PASSWORD="$(value dbPassword)" CDC_SERVER_ID="$(value mysql.slaveId)" \
			CDC_POSITION="$(value master.journal.name):$(value master.position)" CDC_FOLDER="$PWD/conf"
		mkfifo -m 600 input 2>/dev/null
		java -Xmx512m -cp '/opt/cdc/java/canal/classes:/opt/cdc/java/canal/lib/*' Follow <>input >>logs/client.log 2>>logs/canal.log &
		echo $! >bin/canal.pid
	END
	printf '#!/bin/sh\nkill "$(cat "$(dirname "$0")/canal.pid")"\n' | put c1 /opt/canal/bin/stop.sh 755
}

cdc_host() {
	local program
	mkdir -p /mnt/c1/opt/cdc "$tools"
	mount --bind "$tools" /mnt/c1/opt/cdc
	put c1 /root/.bash_profile <<-END
		PATH=/opt/cdc/python/bin:$(dirname "$(command -v go)"):\$PATH
		export GOPROXY=file://$(go env GOMODCACHE)/cache/download GOSUMDB=off GOFLAGS='${GOFLAGS:-}' CGO_ENABLED=0
		export CDC_PASSWORD=cdc-secret
	END
	wants cdc || return 0
	for program in java node; do # those in /usr/bin may be older than the ones that have built the tools
		ln -sf "$(realpath "$(command -v $program)")" /mnt/c1/usr/local/sbin/$program
	done
	ln -sfn /opt/cdc/zongji/node_modules /mnt/c1/root/node_modules
	class maxwell com.zendesk.maxwell.Maxwell maxwell/classes 'maxwell/lib/*'
	flink
	canal
	kafka
}
