"""Follows a binlog with python-mysql-replication. See README.md."""

import json
import os
import sys
import threading

from pymysqlreplication import BinLogStreamReader
from pymysqlreplication.event import QueryEvent
from pymysqlreplication.row_event import DeleteRowsEvent, UpdateRowsEvent, WriteRowsEvent


def end_with_input():
    sys.stdin.read()
    os._exit(0)


def start():
    """Says where to start: a GTID set, or a file and position."""
    gtids = os.environ.get("CDC_GTIDS")
    if gtids is not None:
        return {"auto_position": gtids}
    name, position = os.environ["CDC_POSITION"].split(":")
    return {"log_file": name, "log_pos": int(position), "resume_stream": True}


def main():
    threading.Thread(target=end_with_input, daemon=True).start()
    stream = BinLogStreamReader(
        connection_settings={
            "host": "127.0.0.1",
            "port": int(os.environ["CDC_PORT"]),
            "user": os.environ["CDC_USER"],
            "passwd": os.environ["CDC_PASSWORD"],
        },
        server_id=int(os.environ["CDC_SERVER_ID"]),
        blocking=True,
        only_events=[QueryEvent, WriteRowsEvent, UpdateRowsEvent, DeleteRowsEvent],
        only_schemas=os.environ.get("CDC_ONLY", "").split() or None,
        **start(),
    )
    for event in stream:
        record = {"event": type(event).__name__, "at": f"{stream.log_file}:{stream.log_pos}", "time": event.timestamp}
        if isinstance(event, QueryEvent):
            record |= {"database": event.schema.decode(), "query": event.query}
        else:
            record |= {"database": event.schema, "table": event.table, "rows": repr(event.rows)}
        print(json.dumps(record), flush=True)


main()
