"""dbt: every command runs twice on a copy of `project`, whose seed changes in between."""

import contextlib
import io
import json
import pathlib
import shutil
import tempfile
import unittest

import psycopg2
from dbt.cli.main import dbtRunner


def query(sql):
    with contextlib.closing(psycopg2.connect("")) as connection, connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchall()


class DbtTest(unittest.TestCase):
    def setUp(self):
        self.project = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree("project", self.project, dirs_exist_ok=True)
        self.enterContext(contextlib.chdir(self.project))

    def dbt(self, command, succeeds=True):
        with contextlib.redirect_stdout(io.StringIO()) as output:
            result = dbtRunner().invoke(command.split())
        self.assertEqual(result.success, succeeds, f"dbt {command}: {result.exception}\n{output.getvalue()}")
        return output.getvalue()

    def run_all(self):
        for command in ["debug --connection", "seed", "run", "snapshot", "test", "docs generate"]:
            self.dbt(command)

    def edit(self, name, old, new):
        path = self.project / name
        self.assertIn(old, path.read_text())
        path.write_text(path.read_text().replace(old, new))

    def test_a_project_is_built_and_updated(self):
        self.run_all()
        self.edit("seeds/raw_orders.csv", "3,bob,7.25,open,2026-01-03", "4,eve,1.00,open,2026-01-04")
        self.edit("seeds/raw_orders.csv", "10.50,open,2026-01-01", "11.50,paid,2026-01-05")
        self.edit("models/orders.sql", "updated_at", "updated_at, 'JPY'::text as currency")
        self.run_all()

        self.assertEqual(query("SELECT customer, total::text FROM analytics.customers ORDER BY 1"), [("ann", "15.50"), ("eve", "1.00")])
        for model in ["replaced_orders", "merged_orders"]:
            rows = query(f"SELECT id, status, currency FROM analytics.{model} ORDER BY id")
            self.assertEqual(rows, [(1, "paid", "JPY"), (2, "paid", None), (3, "open", None), (4, "open", "JPY")])
        versions = "SELECT {}, dbt_valid_to IS NULL FROM analytics.{} ORDER BY 1, 2"
        self.assertEqual(query(versions.format("id", "order_versions")), [(1, False), (1, True), (2, True), (3, True), (4, True)])
        self.assertEqual(
            query(versions.format("customer", "customer_versions")), [("ann", False), ("ann", True), ("bob", False), ("eve", True)]
        )
        self.assertEqual(query("TABLE analytics.supply"), query("SELECT symbol, sum(amount) FROM kanjo.balances GROUP BY symbol"))

        catalog = json.loads((self.project / "target/catalog.json").read_text())
        orders = catalog["nodes"]["model.shop.orders"]
        self.assertEqual((orders["metadata"]["type"], orders["metadata"]["comment"]), ("VIEW", "One row for each order"))
        self.assertEqual(orders["columns"]["id"]["comment"], "The number of the order")
        self.assertEqual(orders["columns"]["amount"]["type"], "numeric(12,2)")
        self.assertIn("amount", catalog["sources"]["source.shop.ledger.balances"]["columns"])

        self.edit("seeds/raw_orders.csv", "4,eve", "2,eve")
        self.assertIn("FAIL 1 unique_orders_id", self.dbt("build --full-refresh", succeeds=False))
