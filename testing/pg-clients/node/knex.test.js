// Knex: migrations, introspection, the query builder and transactions.
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import knex from 'knex';

const migrations = {
  '1_tables': {
    up: ({ schema, fn }) =>
      schema
        .createTable('users', (table) => {
          table.increments();
          table.string('email', 100).notNullable().unique().comment('The login');
          table.enu('plan', ['free', 'paid']).defaultTo('free');
          table.jsonb('profile');
          table.uuid('token').defaultTo(fn.uuid());
          table.timestamps(true, true);
        })
        .createTable('orders', (table) => {
          table.bigIncrements();
          table.integer('user_id').references('users.id').onDelete('CASCADE').index();
          table.integer('total').checkPositive();
          table.enu('status', ['open', 'paid'], { useNative: true, enumName: 'order_status' }).defaultTo('open');
        }),
    down: ({ schema }) => schema.dropTable('orders').dropTable('users').raw('DROP TYPE order_status'),
  },
  '2_amounts': {
    up: ({ schema }) =>
      schema
        .alterTable('orders', (table) => table.decimal('total', 12, 2).notNullable().defaultTo(1).alter())
        .alterTable('orders', (table) => table.renameColumn('total', 'amount'))
        .createView('totals', (view) => view.as(db('orders').select('user_id').sum('amount').groupBy('user_id'))),
    down: ({ schema }) => schema.dropView('totals').alterTable('orders', (table) => table.renameColumn('amount', 'total')),
  },
};
const migrationSource = {
  getMigrations: async () => Object.keys(migrations),
  getMigrationName: (name) => name,
  getMigration: async (name) => migrations[name],
};
const db = knex({ client: 'pg', connection: {}, searchPath: ['public'], migrations: { migrationSource } });
after(() => db.destroy());

test('migrations run once, and the schema is described', async () => {
  assert.deepEqual(await db.migrate.latest(), [1, ['1_tables', '2_amounts']]);
  assert.deepEqual((await db.migrate.latest())[1], []);
  assert.ok((await db.schema.hasColumn('orders', 'amount')) && !(await db.schema.hasColumn('orders', 'total')));
  const { email, plan } = await db('users').columnInfo();
  assert.deepEqual(email, { type: 'character varying', maxLength: 100, nullable: false, defaultValue: null });
  assert.equal(plan.defaultValue, "'free'::text");
  assert.equal((await db('orders').columnInfo('status')).type, 'USER-DEFINED');
});

test('queries, upserts, enums and JSON', async () => {
  const [ann] = await db('users').insert([{ email: 'ann@example.com', profile: { city: 'Kyoto', age: 30 } }], '*');
  await db('users').insert([{ email: ann.email, plan: 'paid' }, { email: 'bob@example.com' }]).onConflict('email').merge(['plan']);
  assert.deepEqual(await db('users').orderBy('email').pluck('plan'), ['paid', 'free']);
  await db.batchInsert('orders', [{ user_id: ann.id, amount: 1.5 }, { user_id: ann.id, amount: 2, status: 'paid' }]);
  assert.equal(await db('orders').where('status', '>', 'open').increment('amount', 1), 1);
  const totals = db('users').join('totals', 'user_id', 'id').whereILike('email', 'ANN%');
  assert.deepEqual(await totals.first('email', 'sum'), { email: ann.email, sum: '4.50' });
  await assert.rejects(db('orders').insert({ status: 'lost' }), { code: '22P02' });
  await assert.rejects(db('users').insert({ email: 'eve', plan: 'gold' }), { code: '23514' });

  const adults = db('users').whereJsonSupersetOf('profile', { city: 'Kyoto' }).whereJsonPath('profile', '$.age', '>', 20);
  assert.deepEqual(await adults.jsonExtract('profile', '$.city', 'city'), [{ city: 'Kyoto' }]);
});

test('a nested transaction is rolled back alone', async () => {
  await db.transaction(async (outer) => {
    const { id } = await outer('users').where({ plan: 'paid' }).forUpdate().first();
    await assert.rejects(outer.transaction((inner) => inner('users').insert({ email: 'bob@example.com' })), { code: '23505' });
    await outer('users').where({ id }).del();
  });
  assert.deepEqual([await db('users').pluck('email'), await db('orders').count()], [['bob@example.com'], [{ count: '0' }]]);
  await db('orders').truncate();
});

test('migrations are rolled back', async () => {
  await db.migrate.down();
  assert.ok(await db.schema.hasColumn('orders', 'total'));
  await db.migrate.rollback({}, true);
  assert.deepEqual([await db.schema.hasTable('users'), await db.migrate.currentVersion()], [false, 'none']);
});
