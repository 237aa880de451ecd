"""psycopg 3, and the queries of Grafana."""

import datetime
import decimal
import os
import unittest
import uuid

import psycopg
from psycopg.rows import dict_row
from psycopg.types import TypeInfo
from psycopg.types.json import Jsonb

URL = os.environ["KANJO_SQL"]
WALLET, OTHER = os.environ["KANJO_WALLET"], os.environ["KANJO_OTHER_WALLET"]


def connect(**options):
    return psycopg.connect(URL, user="operator", **options)


class Psycopg(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        with connect() as connection:
            connection.execute(
                "CREATE TABLE readings (id int PRIMARY KEY, sensor text NOT NULL, value numeric(10, 3), "
                "taken timestamptz, day date, code uuid, raw bytea, more jsonb, good boolean)"
            )

    def test_values_are_bound_by_the_server(self):
        taken = datetime.datetime(2026, 1, 2, 3, 4, 5, 678901, tzinfo=datetime.timezone.utc)
        row = (
            1, "it's", decimal.Decimal("-12.345"), taken, taken.date(), uuid.uuid4(), b"\x00\xff", {"a": [1, None]}, True,
        )
        with connect() as connection:
            given = [Jsonb(value) if isinstance(value, dict) else value for value in row]
            connection.execute("INSERT INTO readings VALUES (%s, %s, %s, %s, %s, %s, %s, %s, %s)", given)
            for binary in (False, True):
                found = connection.execute("SELECT * FROM readings WHERE id = %s", [1], binary=binary).fetchone()
                self.assertEqual(found, row)
            same = connection.execute("SELECT id FROM readings WHERE code = %s AND day = %s", [row[5], row[4]])
            self.assertEqual(same.fetchall(), [(1,)])

    def test_executemany(self):
        with connect() as connection, connection.cursor() as cursor:
            rows = [(number, "many", number) for number in range(100, 400)]
            cursor.executemany("INSERT INTO readings (id, sensor, value) VALUES (%s, %s, %s)", rows)
            self.assertEqual(cursor.rowcount, 300)
            cursor.execute("SELECT count(*), sum(value) FROM readings WHERE sensor = 'many'")
            self.assertEqual(cursor.fetchone(), (300, decimal.Decimal(sum(range(100, 400)))))
            cursor.execute("SELECT id FROM readings WHERE id = ANY(%s) ORDER BY id", [[100, 399, 5]])
            self.assertEqual(cursor.fetchall(), [(100,), (399,)])

    def test_rows_are_copied_in_and_out(self):
        with connect() as connection, connection.cursor() as cursor:
            with cursor.copy("COPY readings (id, sensor, value) FROM STDIN") as copy:
                for number in range(1000, 1500):
                    copy.write_row((number, "copied\t\\", None if number % 2 else number))
            with cursor.copy("COPY (SELECT id, sensor, value FROM readings WHERE id BETWEEN 1000 AND 1499 ORDER BY id) TO STDOUT") as copy:
                rows = list(copy.rows())
            self.assertEqual(len(rows), 500)
            self.assertEqual(rows[:2], [("1000", "copied\t\\", "1000.000"), ("1001", "copied\t\\", None)])

    def test_pipeline_mode(self):
        with connect() as connection, connection.pipeline():
            cursors = [connection.execute("SELECT %s::int * 2", [number]) for number in range(50)]
            connection.execute("INSERT INTO readings (id, sensor) VALUES (2000, 'piped')")
            last = connection.execute("SELECT sensor FROM readings WHERE id = 2000")
            self.assertEqual([cursor.fetchone()[0] for cursor in cursors], [number * 2 for number in range(50)])
            self.assertEqual(last.fetchone(), ("piped",))

    def test_rollback_to_savepoint_keeps_earlier_writes(self):
        with connect() as connection:
            connection.execute("INSERT INTO readings (id, sensor) VALUES (3000, 'kept')")
            with self.assertRaises(psycopg.errors.UniqueViolation):
                with connection.transaction():
                    connection.execute("INSERT INTO readings (id, sensor) VALUES (3000, 'again')")
            connection.execute("SELECT kanjo.pay(%s, %s, 'VSM', %s)", [WALLET, OTHER, decimal.Decimal("0.50")])
        with connect(row_factory=dict_row) as connection:
            found = connection.execute("SELECT sensor FROM readings WHERE id = 3000").fetchall()
            self.assertEqual(found, [{"sensor": "kept"}])

    def test_errors_have_their_classes(self):
        with connect(autocommit=True) as connection:
            for error, statement in [
                (psycopg.errors.UndefinedTable, "SELECT * FROM nowhere"),
                (psycopg.errors.SyntaxError, "SELECT 1 +"),
                (psycopg.errors.NotNullViolation, "INSERT INTO readings (id) VALUES (4000)"),
                (psycopg.errors.DivisionByZero, "SELECT 1 / 0"),
                (psycopg.errors.InsufficientPrivilege, "DELETE FROM transactions"),
            ]:
                with self.subTest(statement), self.assertRaises(error):
                    connection.execute(statement)

    def test_types_are_looked_up(self):
        with connect() as connection:
            found = TypeInfo.fetch(connection, "numeric")
            self.assertEqual((found.name, found.oid, found.array_oid), ("numeric", 1700, 1231))
            self.assertIsNone(TypeInfo.fetch(connection, "hstore"))


class Grafana(unittest.TestCase):
    """The queries that a dashboard's query editor sends."""

    def ask(self, query):
        with connect(autocommit=True) as connection:
            return connection.execute(query).fetchall()

    @classmethod
    def setUpClass(cls):
        with connect() as connection:
            connection.execute('CREATE TABLE "Cpu load" (at timestamptz PRIMARY KEY, host text, value numeric(8, 2))')
            connection.execute(
                "INSERT INTO \"Cpu load\" VALUES ('2026-01-01 00:00:10Z', 'a', 1), "
                "('2026-01-01 00:00:50Z', 'a', 3), ('2026-01-01 00:01:10Z', 'b', 5)"
            )

    def test_version_schemas_and_tables_are_found(self):
        self.assertEqual(self.ask("SELECT current_setting('server_version_num')::int / 100 AS version"), [(1500,)])
        self.assertEqual(self.ask("SELECT extversion FROM pg_extension WHERE extname = 'timescaledb'"), [])
        hidden = "('information_schema', 'pg_catalog', 'pg_toast')"
        schemas = self.ask(f'SELECT schema_name AS "name" FROM information_schema.schemata WHERE schema_name NOT IN {hidden}')
        self.assertIn(("public",), schemas)
        # The search path decides which tables are named without their schema.
        path = "string_to_array(current_setting('search_path'), ',')"
        visible = (
            "quote_ident(table_schema) IN (SELECT CASE WHEN trim(s[i]) = '\"$user\"' THEN user ELSE trim(s[i]) END "
            f"FROM generate_series(array_lower({path}, 1), array_upper({path}, 1)) AS i, {path} s)"
        )
        tables = self.ask(
            f"SELECT CASE WHEN {visible} THEN quote_ident(table_name) "
            "ELSE quote_ident(table_schema) || '.' || quote_ident(table_name) END AS \"table\" "
            f"FROM information_schema.tables WHERE quote_ident(table_schema) NOT IN {hidden} "
            f"ORDER BY CASE WHEN {visible} THEN 0 ELSE 1 END, 1"
        )
        self.assertIn(('"Cpu load"',), tables)
        self.assertIn(("kanjo.transactions",), tables)
        table = "'\"Cpu load\"'"
        columns = self.ask(
            'SELECT quote_ident(column_name) AS "column", data_type AS "type" FROM information_schema.columns '
            f"WHERE CASE WHEN array_length(parse_ident({table}), 1) = 2 "
            f"THEN quote_ident(table_schema) = (parse_ident({table}))[1] AND quote_ident(table_name) = (parse_ident({table}))[2] "
            f"ELSE quote_ident(table_name) = {table} AND {visible} END"
        )
        self.assertEqual(columns, [("at", "timestamp with time zone"), ("host", "text"), ("value", "numeric")])

    def test_a_series_is_grouped_by_time(self):
        rows = self.ask(
            'SELECT floor(extract(epoch from "at") / 60) * 60 AS "time", avg("value") AS "load" FROM "Cpu load" '
            "WHERE \"at\" BETWEEN '2026-01-01T00:00:00Z' AND '2026-01-01T01:00:00Z' GROUP BY 1 ORDER BY 1"
        )
        self.assertEqual([(int(time), float(load)) for time, load in rows], [(1767225600, 2.0), (1767225660, 5.0)])
