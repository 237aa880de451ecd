// A prepaid e-money app: customer, top-up, payment, hold and capture, refund, statement, webhook.
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { bookedBalance, FailedError, isBooked, Kanjo, Key, verifyWebhook } from "@kanjo/sdk";

const directory = process.argv[2] ?? "kanjo-dev";
const read = (file: string) => readFileSync(file, "utf8");
const nodes = [process.env.KANJO_NODE ?? "http://127.0.0.1:8480"];
const kanjo = await Kanjo.connect({ nodes, genesis: read(`${directory}/genesis.json`) });
const operator = kanjo.account(await Key.fromFile(read(`${directory}/home/keys/operator.json`)));
const run = crypto.randomUUID(); // External ids are permanent, so each run needs its own.

// A real app stores each customer's key, or lets the customer's device hold it.
const alice = await operator.createUser({ key: Key.generate(), externalId: `C-${run}`, category: "customer" });
const shop = await operator.createUser({ key: Key.generate(), externalId: `M-${run}`, category: "merchant" });
await operator.issue({ to: alice.wallet, amount: "5000", token: "JPY", idempotencyKey: `top-up-${run}` });

// With an idempotency key, a repeated call pays once.
const toShop = { to: shop.wallet, token: "JPY" };
await alice.pay({ ...toShop, amount: "1200", idempotencyKey: "order-1" });
const order = await alice.pay({ ...toShop, amount: "1200", idempotencyKey: "order-1" });
await alice.pay({ ...toShop, amount: "9999" }).catch((error) => {
  if (!(error instanceof FailedError)) throw error;
  console.log("declined:", error.code);
});

const { holdId } = await alice.hold({ ...toShop, amount: "2000", expiresAt: Date.now() + 3_600_000 });
await shop.capture({ hold: holdId, amount: "1500" });
await shop.refund({ payment: order.id, amount: "200" });
console.log(`balance: ${(await kanjo.balance(alice.wallet, "JPY")).available} JPY`);

// The statement is verified from the genesis file: the node cannot omit or change an entry.
const { fact } = await kanjo.proveStatement(alice.wallet, { token: "JPY" });
for (const { posting, side, after } of fact.lines.filter((it) => isBooked(it.posting))) {
  console.log(`${posting.kind} ${side} ${posting.amount_minor}: balance ${bookedBalance(after)}`);
}

const state = mkdtempSync(`${directory}/webhook-`);
const server = createServer(async (request, response) => {
  try {
    const event = verifyWebhook(read(`${state}/secret`), request.headers, await text(request));
    for (const it of event.entries) console.log(`webhook: ${it.kind} ${it.direction} ${it.amount_minor} ${it.symbol}`);
    response.end(() => event.type === "payment.refunded" && relay.kill());
  } catch {
    response.writeHead(401).end();
  }
});
await once(server.listen(0, "127.0.0.1"), "listening");

// `kanjo events` normally runs as a service. Here it delivers the shop's events, up to the refund.
const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
const files = [`--secret-file=${state}/secret`, `--cursor-file=${state}/cursor`];
execFileSync("kanjo", ["events", "secret", files[0]]);
const relay = spawn("kanjo", ["events", "--webhook", url, "--wallet", shop.wallet, ...files]);
await once(relay, "exit");
server.close();
