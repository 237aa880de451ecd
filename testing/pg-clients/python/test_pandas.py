"""pandas: `to_sql` and `read_sql`."""

import datetime
import unittest

import pandas as pd
import sqlalchemy as sa


class Pandas(unittest.TestCase):
    def setUp(self):
        self.engine = sa.create_engine("postgresql+psycopg2://")
        self.addCleanup(self.engine.dispose)

    def test_a_frame_is_written_and_read(self):
        frame = pd.DataFrame(
            {
                "account": ["cash", "sales", None, "cash"],
                "amount": [1.5, -0.1, float("nan"), 1e20],
                "count": [1, 2, 3, 2**40],
                "cleared": [True, False, True, True],
                "booked": pd.to_datetime(["2026-01-31 12:00:00.000001"] * 4),
                "sent": pd.to_datetime(["2026-01-31 12:00:00.000001+00:00"] * 4),
            }
        )
        self.assertEqual(frame.to_sql("entries", self.engine), 4)
        read = pd.read_sql("entries", self.engine, index_col="index").sort_index().rename_axis(None)
        pd.testing.assert_frame_equal(read, frame)
        with self.assertRaises(ValueError):
            frame.to_sql("entries", self.engine)
        frame.to_sql("entries", self.engine, if_exists="append", method="multi")
        query = sa.text("SELECT account, sum(count) AS total FROM entries WHERE amount < :bound GROUP BY 1 ORDER BY 1")
        totals = pd.read_sql(query, self.engine, params={"bound": 2})
        self.assertEqual(totals.values.tolist(), [["cash", 2], ["sales", 4]])

    def test_a_table_is_replaced_and_read_in_chunks(self):
        frame = pd.DataFrame({"n": range(3000), "day": datetime.date(2026, 4, 1)})
        for _ in range(2):
            frame.to_sql("users", self.engine, if_exists="replace", index=False, chunksize=1000)
        chunks = pd.read_sql_query("SELECT * FROM users ORDER BY n", self.engine, chunksize=2000)
        pd.testing.assert_frame_equal(pd.concat(chunks, ignore_index=True), frame)
