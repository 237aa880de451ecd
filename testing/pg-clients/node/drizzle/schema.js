import { relations, sql } from 'drizzle-orm';
import * as pg from 'drizzle-orm/pg-core';

export const users = pg.pgTable('users', {
  id: pg.integer().primaryKey().generatedAlwaysAsIdentity(),
  name: pg.varchar({ length: 255 }).notNull(),
  age: pg.integer().notNull(),
  email: pg.varchar({ length: 255 }).notNull().unique(),
});

export const posts = pg.pgTable(
  'posts',
  {
    id: pg.serial().primaryKey(),
    code: pg.uuid().defaultRandom(),
    title: pg.text().notNull().default('untitled'),
    price: pg.numeric({ precision: 10, scale: 2 }),
    tags: pg.jsonb(),
    published: pg.boolean().default(false),
    created: pg.timestamp().notNull().defaultNow(),
    author: pg.integer().notNull().references(() => users.id, { onDelete: 'cascade' }),
  },
  (table) => [pg.index('posts_author').on(table.author), pg.check('priced', sql`${table.price} > 0`)],
);

export const userRelations = relations(users, ({ many }) => ({ posts: many(posts) }));
export const postRelations = relations(posts, ({ one }) => ({
  user: one(users, { fields: [posts.author], references: [users.id] }),
}));
