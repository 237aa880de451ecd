import { onchainTable } from "ponder";

export const payment = onchainTable("payment", (t) => ({
  id: t.text().primaryKey(),
  payee: t.hex().notNull(),
  balance: t.integer().notNull(),
}));
