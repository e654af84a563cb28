"""Commits about 20 orders a second, and appends the id and the time of each confirmed one to ./ledger.

./target has the host to connect to. Without that file, the application waits. With ./ca.pem, it verifies
the server.
"""

import itertools
import pathlib
import sys
import time

import pymysql

target, ids = pathlib.Path("target"), itertools.count(1)
# MySQL needs TLS for the login. Debian's MariaDB has none at first.
tls = {"check_hostname": False} if sys.argv[1] == "mysql" else None


def write(host, ledger):
    ssl = {"ca": "ca.pem"} if pathlib.Path("ca.pem").exists() else tls
    # PyMySQL has no time limit for the login alone.
    with pymysql.connect(
        host=host, user="shop", password="shop-secret", database="shop", ssl=ssl,
        connect_timeout=2, read_timeout=15, write_timeout=15,
    ) as connection:
        while target.read_text().strip() == host:
            order = next(ids)
            connection.query(f"INSERT INTO orders (id) VALUES ({order})")
            connection.query("UPDATE totals SET orders = orders + 1")
            connection.commit()
            print(order, time.time(), file=ledger, flush=True)
            time.sleep(0.05)


with open("ledger", "a") as file:
    last = None
    while True:
        try:
            write(target.read_text().strip(), file)
            last = None
        except (pymysql.Error, OSError) as error:
            if str(error) != last:
                print(error, flush=True)
            last = str(error)
            time.sleep(0.05)
