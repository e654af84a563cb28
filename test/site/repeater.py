"""Stores numbered orders at HOST PORT, and repeats each INSERT until it is confirmed, as WordPress does.

It appends the number and the time of each confirmed order to ./ledger. Most of its clients have a statement in
progress at any moment, so a connection that is cut without a drain stores an order twice.
"""

import itertools
import sys
import threading
import time

import pymysql

numbers, lock = itertools.count(1), threading.Lock()


def connect() -> pymysql.Connection:
    return pymysql.connect(
        host=sys.argv[1], port=int(sys.argv[2]), user="shop", password="shop-secret", database="shop",
        autocommit=True, connect_timeout=2, read_timeout=20,
    )


def write(seconds: float) -> None:
    number = next(numbers)
    while True:
        try:
            connection = connect()
        except (pymysql.Error, OSError):
            time.sleep(0.1)
            continue
        try:
            while True:
                connection.query(f"INSERT INTO orders (number) VALUES ({number} + SLEEP({seconds}))")
                with lock, open("ledger", "a") as ledger:
                    print(number, time.time(), file=ledger)
                    number = next(numbers)
        except (pymysql.Error, OSError) as error:
            print(number, error, flush=True)


for length in (0.1, 0.1, 0.1, 0.8, 0.8, 0.8, 0.8):
    threading.Thread(target=write, args=(length,)).start()
