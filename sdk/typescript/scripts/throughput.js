// Measures payments per second through the SDK, from one process, against the `kanjo dev` at
// KANJO_NODE. Each payment is a transaction of its own between two random users, signed within the
// measured time.
//
//   node sdk/typescript/scripts/throughput.js [./kanjo-dev] [--payments 50000] [--concurrency 256]
import { randomInt } from "node:crypto";
import { readFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { Kanjo, Key } from "../dist/index.js";

const USERS = 256;

const options = { payments: { type: "string", default: "50000" }, concurrency: { type: "string", default: "256" } };
const { values, positionals } = parseArgs({ options, allowPositionals: true });
const [payments, concurrency] = [Number(values.payments), Number(values.concurrency)];
const read = (file) => readFileSync(`${positionals[0] ?? "kanjo-dev"}/${file}`, "utf8");

const kanjo = await Kanjo.connect({
  nodes: [process.env.KANJO_NODE ?? "http://127.0.0.1:8480"],
  genesis: read("genesis.json"),
});
const operator = kanjo.account(await Key.fromFile(read("home/keys/operator.json")));
const users = await Promise.all(Array.from({ length: USERS }, () => operator.createUser({ key: Key.generate() })));
await Promise.all(users.map(({ wallet }) => operator.issue({ to: wallet, amount: `${payments}`, token: "JPY" })));

let remaining = payments;
async function pay() {
  while (remaining-- > 0) {
    const payer = randomInt(USERS);
    await users[payer].pay({ to: users[(payer + randomInt(1, USERS)) % USERS].wallet, amount: "1", token: "JPY" });
  }
}

const started = performance.now();
await Promise.all(Array.from({ length: concurrency }, pay));
const rate = Math.round((1000 * payments) / (performance.now() - started));
console.log(`${rate.toLocaleString("en")} payments per second from ${concurrency} concurrent calls`);
