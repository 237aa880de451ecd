"""asyncpg with a pool. It uses the binary format for all values."""

import asyncio
import datetime
import decimal
import unittest
import uuid

import asyncpg


class Asyncpg(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.pool = await asyncpg.create_pool(min_size=2, max_size=4)
        self.addAsyncCleanup(self.pool.close)

    async def test_enums(self):
        await self.pool.execute("CREATE TYPE size AS ENUM ('small', 'large')")
        row = await self.pool.fetchrow("SELECT max(size), $1::size[] FROM unnest($1::size[]) size", ["large", "small"])
        self.assertEqual(tuple(row), ("large", ["large", "small"]))

    async def test_quick_start(self):
        await self.pool.execute("CREATE TABLE users (id serial PRIMARY KEY, name text UNIQUE, dob date)")
        insert = "INSERT INTO users (name, dob) VALUES ($1, $2)"
        born = datetime.date(1984, 3, 1)
        self.assertEqual(await self.pool.execute(insert, "Bob", born), "INSERT 0 1")
        self.assertEqual(dict(await self.pool.fetchrow("SELECT * FROM users WHERE name = $1", "Bob")), {"id": 1, "name": "Bob", "dob": born})
        await asyncio.gather(*(self.pool.execute(insert, f"user {n}", born) for n in range(20)))
        await self.pool.executemany(insert, [("Ann", None), ("Eve", None)])
        self.assertEqual(await self.pool.fetchval("SELECT count(*) FROM users WHERE name = ANY($1::text[])", ["Ann", "user 7", "x"]), 2)
        async with self.pool.acquire() as connection, connection.transaction():
            with self.assertRaises(asyncpg.UniqueViolationError) as caught:
                async with connection.transaction():
                    await connection.execute(insert, "Bob", born)
            self.assertEqual(caught.exception.constraint_name, "users_name_key")
            self.assertEqual(len([row async for row in connection.cursor("SELECT * FROM users", prefetch=5)]), 23)
        self.assertEqual(await self.pool.fetchval("SELECT 2 ^ $1", 10), 1024)

    async def test_values_are_copied(self):
        await self.pool.execute(
            "CREATE TABLE samples (a smallint, b numeric, c float8, d char(3), e bytea, f uuid, g timestamp, h timestamptz, i interval, j jsonb)"
        )
        at = datetime.datetime(2026, 1, 2, 3, 4, 5, 6)
        row = (1, decimal.Decimal("-1.250"), 0.1, "JPY", b"\0", uuid.uuid4(), at, at.replace(tzinfo=datetime.UTC), datetime.timedelta(3, 4), '{"a": 1}')
        self.assertEqual(await self.pool.copy_records_to_table("samples", records=[row] * 100), "COPY 100")
        self.assertEqual([tuple(found) for found in await self.pool.fetch("SELECT * FROM samples")], [row] * 100)
        # asyncpg looks these array types up in the catalog.
        arrays = await self.pool.fetchrow("SELECT array_agg(DISTINCT b), $1::date[] FROM samples", [at.date()])
        self.assertEqual(tuple(arrays), ([row[1]], [at.date()]))
