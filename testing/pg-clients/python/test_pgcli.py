"""pgcli: statements, backslash commands and completion, through the classes that its prompt uses."""

import os
import threading

from pgcli.completion_refresher import CompletionRefresher
from pgcli.pgexecute import PGExecute
from pgspecial.main import PGSpecial
from project import ProjectTest
from prompt_toolkit.document import Document


class Pgcli(ProjectTest):
    def test_session(self):
        os.environ["XDG_CONFIG_HOME"] = str(self.directory)
        self.assertIn("PONG", self.python("-m", "pgcli", "--ping"))
        executor, special = PGExecute(os.environ["PGDATABASE"], application_name="pgcli"), PGSpecial()
        self.addCleanup(executor.conn.close)

        def run(text):
            return str([(list(result[1] or []), result[3]) for result in executor.run(text, special)])

        run("CREATE TABLE customers (id serial PRIMARY KEY, name text NOT NULL DEFAULT 'x')")
        run("CREATE TABLE orders (id int PRIMARY KEY, customer int REFERENCES customers); CREATE VIEW names AS SELECT name FROM customers")
        for command, shown in [
            ("INSERT INTO customers (name) VALUES ('Ann') RETURNING *", "(1, 'Ann')"),
            ("\\dt", "orders"),
            ("\\d orders", "FOREIGN KEY (customer) REFERENCES customers(id)"),
            ("\\d+ customers", "default 'x'::text"),
            ("\\dv", "names"),
            ("\\di", "orders_pkey"),
            ("\\ds", "customers_id_seq"),
            ("\\dn", "public"),
            ("\\du", "operator"),
            ("\\l", os.environ["PGDATABASE"]),
        ]:
            self.assertIn(shown, run(command), command)

        # The refresh runs in a thread, which reports its errors only to this hook.
        completers, done = [], threading.Event()
        threading.excepthook = lambda failure: (completers.append(failure.exc_value), done.set())
        CompletionRefresher().refresh(executor, special, lambda completer: (completers.append(completer), done.set()))
        done.wait()
        if isinstance(completers[0], Exception):
            raise completers[0]
        for text, expected in [
            ("SELECT * FROM cus", "customers"),
            ("SELECT * FROM customers WHERE na", "name"),
            ("SELECT * FROM orders JOIN ", "customers ON customers.id = orders.customer"),
        ]:
            self.assertIn(expected, [completion.text for completion in completers[0].get_completions(Document(text), None)])
