# shellcheck shell=bash
# The pages have no password in a shell command, so their commands ask for it. The functions here answer in place of
# the reader. The blocks of SQL in the pages give the accounts the same passwords.

# password_of ACCOUNT prints its password.
password_of() {
	case $1 in
	kingbus) echo source-secret ;;
	kingbus_admin) echo manager-secret ;;
	kingbus_reads) echo reads-secret ;;
	debezium | flink | canal | maxwell) echo cdc-secret ;;
	'the state') echo state-secret ;;
	*) echo "$1-secret" ;;
	esac
}

# typing_read is `read -rsp 'Password of ACCOUNT: ' VARIABLE`.
typing_read() {
	local account=${2##* of }
	printf -v "$3" %s "$(password_of "${account%: }")"
}

# typing COMMAND… runs kingbus, or kubectl exec with kingbus, and gives it the password for which it would ask.
typing() {
	local words=" $* " account
	case $words in
	*' --password-file '*) ;;
	*' user add '*) account=${words#* user add } account=${account%% *} ;;
	*' restore table '*'--user dba '* | *' server prepare '*'--user dba '* | *' rotate-password --user dba '*) account=dba ;;
	esac
	if [ -z "${account:-}" ]; then
		command "$@"
	else
		password_of "$account" | command "${@/#-it/-i}" --password-file -
	fi
}

# typing_mysql ARGUMENT… runs mysql, and answers the question of --password for the account admin.
typing_mysql() {
	local argument rest=()
	for argument; do [ "$argument" = --password ] || rest+=("$argument"); done
	MYSQL_PWD=$(password_of admin) command mysql "${rest[@]}"
}

# answering COMMANDS prints the commands, after the functions that answer their questions.
answering() {
	declare -f password_of typing_read typing typing_mysql
	[[ $1 != *'read -rsp '* ]] || echo 'read() { typing_read "$@"; }'
	[[ $1 != *'--user=admin --password '* ]] ||
		echo 'mysql() { if [[ $* == *--user=admin* ]]; then typing_mysql "$@"; else command mysql "$@"; fi; }'
	[[ $1 != *@('user add'|'--user dba')* ]] ||
		echo 'kingbus() { typing kingbus "$@"; }; kubectl() { typing kubectl "$@"; }'
	printf '%s\n' "$1"
}
