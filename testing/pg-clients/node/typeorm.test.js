// TypeORM: schema synchronisation, repositories and migrations.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DataSource, EntitySchema, ILike } from 'typeorm';

const user = (columns) =>
  new EntitySchema({
    name: 'user',
    columns: {
      id: { type: Number, primary: true, generated: true },
      firstName: { type: String },
      email: { type: String, length: 100, unique: true },
      role: { type: 'enum', enum: ['reader', 'admin'], default: 'reader' },
      active: { type: Boolean, default: true },
      created: { type: 'timestamp', createDate: true },
      ...columns,
    },
    relations: { photos: { type: 'one-to-many', target: 'photo', inverseSide: 'user', cascade: true } },
  });
const photo = new EntitySchema({
  name: 'photo',
  columns: {
    id: { type: 'uuid', primary: true, generated: 'uuid' },
    title: { type: 'text', default: 'untitled', comment: 'Shown below the photo' },
    price: { type: 'decimal', precision: 10, scale: 2, default: 0 },
    details: { type: 'jsonb', nullable: true },
    sizes: { type: 'enum', enum: ['small', 'large'], array: true, default: ['small'] },
  },
  indices: [{ columns: ['title'] }],
  checks: [{ expression: '"price" >= 0' }],
  relations: {
    user: { type: 'many-to-one', target: 'user', onDelete: 'CASCADE' },
    fans: { type: 'many-to-many', target: 'user', joinTable: true },
  },
});

async function connect(t, options) {
  const source = await new DataSource({ type: 'postgres', ...options }).initialize();
  t.after(() => source.destroy());
  return source;
}
const pending = (source) => source.driver.createSchemaBuilder().log();

test('synchronize, and repositories', async (t) => {
  const options = { entities: [user({ age: { type: Number } }), photo], synchronize: true };
  const users = (await connect(t, options)).getRepository('user');
  const timber = await users.save({ firstName: 'Timber', email: 't@example.com', age: 25, photos: [{ price: '1.5' }, { title: 'Me' }] });
  assert.ok(timber.active && timber.created instanceof Date);

  const source = await connect(t, options);
  assert.deepEqual((await pending(source)).upQueries, []);
  await source.transaction((manager) => manager.increment('user', { id: timber.id }, 'age', 1));
  const [[found], total] = await users.findAndCount({ where: { firstName: ILike('tim%') }, relations: { photos: true }, take: 5 });
  assert.deepEqual([total, found.age, found.photos.map(({ price }) => price).sort()], [1, 26, ['0.00', '1.50']]);
});

test('a generated migration is run and reverted', async (t) => {
  const role = { type: 'enum', enum: ['editor', 'reader'], default: 'editor' };
  const entities = [user({ age: { type: Number, nullable: true }, city: { type: String, default: 'Kyoto' }, role }), photo];
  const { upQueries, downQueries } = await pending(await connect(t, { entities }));
  class AddCity1767225600000 {
    async up(runner) {
      for (const { query } of upQueries) await runner.query(query);
    }
    async down(runner) {
      for (const { query } of downQueries.toReversed()) await runner.query(query);
    }
  }
  const source = await connect(t, { entities, migrations: [AddCity1767225600000] });
  assert.equal((await source.runMigrations()).length, 1);
  assert.deepEqual((await pending(source)).upQueries, []);
  assert.equal((await source.getRepository('user').findOneByOrFail({ age: 26 })).city, 'Kyoto');
  await source.undoLastMigration();
  assert.equal((await pending(source)).upQueries.length, upQueries.length);
  await source.dropDatabase();
});
