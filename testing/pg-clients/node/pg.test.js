// node-postgres.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import pg from 'pg';

const { KANJO_SQL, KANJO_WALLET: wallet, KANJO_OTHER_WALLET: other } = process.env;
const url = new URL(KANJO_SQL);
url.username = 'operator';
const pool = new pg.Pool({ connectionString: url.href, max: 8 });

before(async () => {
  await pool.query(`CREATE TABLE parcels (
    id int PRIMARY KEY, code uuid, label text NOT NULL UNIQUE, weight numeric(8, 3), sent timestamptz,
    tags jsonb, safe boolean NOT NULL DEFAULT true)`);
});
after(() => pool.end());

async function inTransaction(work) {
  const client = await pool.connect();
  try {
    await client.query('BEGIN');
    const result = await work(client);
    await client.query('COMMIT');
    return result;
  } catch (error) {
    await client.query('ROLLBACK');
    throw error;
  } finally {
    client.release();
  }
}

test('values round-trip', async () => {
  const sent = new Date('2026-01-02T03:04:05.678Z');
  const code = '6ec0bd7f-11c0-43da-975e-2a8ad9ebae0b';
  const values = [1, code, "it's", '12.500', sent, { fragile: [1, 2] }];
  await pool.query('INSERT INTO parcels VALUES ($1, $2, $3, $4, $5, $6)', values);
  const { rows, fields } = await pool.query('SELECT * FROM parcels WHERE id = $1', [1]);
  const expected = { id: 1, code, label: "it's", weight: '12.500', sent, tags: { fragile: [1, 2] }, safe: true };
  assert.deepEqual(rows, [expected]);
  assert.deepEqual(fields.map((field) => field.name), Object.keys(expected));
  const found = await pool.query('SELECT label FROM parcels WHERE code = $1', [code.toUpperCase()]);
  assert.equal(found.rowCount, 1);
});

test('a prepared statement can be reused', async () => {
  const client = await pool.connect();
  for (let number = 100; number < 120; number++) {
    const text = 'INSERT INTO parcels (id, label) VALUES ($1, $2) RETURNING id, label AS name';
    const { rows } = await client.query({ name: 'send', text, values: [number, `parcel ${number}`] });
    assert.deepEqual(rows, [{ id: number, name: `parcel ${number}` }]);
  }
  client.release();
  const { rows } = await pool.query('SELECT label FROM parcels WHERE id = ANY($1) ORDER BY id', [[100, 119, 7]]);
  assert.deepEqual(rows, [{ label: 'parcel 100' }, { label: 'parcel 119' }]);
});

test('a pool serves concurrent queries', async () => {
  const asked = Array.from({ length: 200 }, (_, at) => pool.query('SELECT $1::int AS same', [at]));
  const answers = await Promise.all(asked);
  answers.forEach(({ rows }, at) => assert.equal(rows[0].same, at));
});

// In Kanjo an integer literal is a bigint, which node-postgres returns as a string.
test('an integer and a literal make an integer', { todo: 'literals are bigint' }, async () => {
  const { rows } = await pool.query('SELECT $1::int + 1 AS next', [1]);
  assert.equal(rows[0].next, 2);
});

test('a transaction is atomic, including its payments', async () => {
  const balance = async () => {
    const text = "SELECT coalesce(sum(amount), 0)::text AS amount FROM balances WHERE wallet = $1 AND symbol = 'VSM'";
    return Number((await pool.query(text, [other])).rows[0].amount);
  };
  const had = await balance();
  const pay = async (client) => {
    await client.query("INSERT INTO parcels (id, label) VALUES (200, 'paid')");
    await client.query("SELECT kanjo.pay($1, $2, 'VSM', 1.25, 'parcel 200')", [wallet, other]);
  };
  const broken = inTransaction(async (client) => {
    await pay(client);
    throw new Error('changed my mind');
  });
  await assert.rejects(broken, /changed my mind/);
  assert.equal(await balance(), had);
  await inTransaction(pay);
  assert.equal(await balance(), had + 1.25);
  assert.equal((await pool.query('SELECT 1 FROM parcels WHERE id = 200')).rowCount, 1);
});

test('errors say what was wrong', async () => {
  await pool.query("INSERT INTO parcels (id, label) VALUES (300, 'one of a kind')");
  const twice = pool.query("INSERT INTO parcels (id, label) VALUES (301, 'one of a kind')");
  await assert.rejects(twice, { code: '23505', constraint: 'parcels_label_key' });
  await assert.rejects(pool.query('SELECT * FROM nowhere'), { code: '42P01' });
  await assert.rejects(pool.query('SELECT 1 +'), { code: '42601' });
  await assert.rejects(pool.query('INSERT INTO parcels (id) VALUES (302)'), { code: '23502' });
  await assert.rejects(pool.query('SELECT $1::int', ['many']), { code: '22P02' });
});
