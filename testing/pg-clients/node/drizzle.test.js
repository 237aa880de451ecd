// Drizzle ORM and drizzle-kit.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { after, test } from 'node:test';
import { count, eq } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/node-postgres';
import * as schema from './drizzle/schema.js';

const { users, posts } = schema;
const { PGUSER, PGHOST, PGPORT, PGDATABASE } = process.env;
const url = `postgresql://${PGUSER}@${PGHOST}:${PGPORT}/${PGDATABASE}`;
const db = drizzle(url, { schema });

const project = fs.mkdtempSync(path.join(os.tmpdir(), 'drizzle-'));
const file = (name) => path.join(project, name);
fs.symlinkSync(path.resolve('node_modules'), file('node_modules'));
fs.copyFileSync('drizzle/schema.js', file('schema.ts'));
const config = { dialect: 'postgresql', schema: './schema.ts', out: './drizzle', dbCredentials: { url } };
fs.writeFileSync(file('drizzle.config.json'), JSON.stringify(config));
const kit = (command) => execFileSync('node_modules/.bin/drizzle-kit', [command], { cwd: project, encoding: 'utf8' });

after(async () => {
  await db.$client.end();
  fs.rmSync(project, { recursive: true });
});

test('push, and queries', async () => {
  assert.match(kit('push'), /Changes applied/);
  assert.match(kit('push'), /No changes detected/);
  const [john] = await db.insert(users).values({ name: 'John', age: 30, email: 'john@example.com' }).returning();
  await db.transaction(async (tx) => {
    await tx.update(users).set({ age: 31 }).where(eq(users.email, john.email));
    await tx.insert(posts).values([{ author: john.id, price: '9.5', tags: ['a'] }, { author: john.id, title: 'Second' }]);
  });
  const found = await db.query.users.findMany({
    columns: { age: true },
    with: { posts: { columns: { title: true, tags: true }, orderBy: posts.id } },
  });
  assert.deepEqual(found, [{ age: 31, posts: [{ title: 'untitled', tags: ['a'] }, { title: 'Second', tags: null }] }]);
  await db.delete(users).where(eq(users.id, john.id));
  assert.deepEqual(await db.select({ posts: count() }).from(posts), [{ posts: 0 }]);
  await db.execute('DROP TABLE posts, users');
});

test('generate and migrate', async () => {
  kit('generate');
  assert.match(kit('migrate'), /migrations applied successfully/);
  await db.insert(users).values({ name: 'Ann', age: 40, email: 'ann@example.com' });
  const changed = fs.readFileSync(file('schema.ts'), 'utf8').replace('age: pg.integer().notNull()', 'age: pg.smallint(), city: pg.text()');
  fs.writeFileSync(file('schema.ts'), changed);
  kit('generate');
  assert.match(kit('migrate'), /migrations applied successfully/);
  assert.deepEqual((await db.execute('SELECT age, city FROM users')).rows, [{ age: 40, city: null }]);
  assert.match(kit('push'), /No changes detected/);
});
