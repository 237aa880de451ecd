import { db } from "ponder:api";
import { payment } from "ponder:schema";
import { Hono } from "hono";

export default new Hono().get("/payments", async (c) => c.json(await db.select().from(payment).orderBy(payment.id)));
