// The driver of the conformance scenario: turns the requests of spec/conformance.md into calls of
// the SDK.
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { bookedBalance, idKey, isBooked, Kanjo, KanjoError, Key, stringify } from "../dist/index.js";

const RENAMED = {
  expires_ms: "expiresAt",
  first_ms: "firstAt",
  since_ms: "since",
  until_ms: "until",
};
const camel = (name) => RENAMED[name] ?? name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
const camelKeys = (json) => Object.fromEntries(Object.entries(json).map(([name, value]) => [camel(name), value]));
const paged = ({ limit, ...rest }) => ({ ...rest, pageSize: limit });
const receipt = (it) => it && { id: it.id, replayed: it.replayed, created: it.created.map(({ id }) => id) };

const accounts = {};
let kanjo, subscription, payments;

function keep(name, account) {
  accounts[name] = account;
  return { user: account.user, wallet: account.wallet };
}

async function collect(items, count = Infinity) {
  const all = [];
  for await (const item of items) if (all.push(item) === count) break;
  return all;
}

/** Waits in the background, and keeps a rejection for the call that asks for the result. */
function inBackground(promise) {
  promise.catch(() => {});
  return promise;
}

function build({ operations, signedBy = [], ...options }, by) {
  const builder = by.transaction(options).signedBy(...signedBy.map((name) => accounts[name]));
  for (const { call, ...rest } of operations)
    builder[camel(call)](rest.condition ?? rest.operation ?? rest.date ?? camelKeys(rest));
  return builder;
}

/** The calls that are not simply a method of an account. */
const CALLS = {
  async connect({ nodes, genesis, operatorKey }) {
    kanjo = await Kanjo.connect({ nodes, genesis: readFileSync(genesis, "utf8") });
    return keep("operator", kanjo.account(await Key.fromFile(readFileSync(operatorKey, "utf8"))));
  },
  createUser: async ({ name, ...label }, by) => keep(name, await by.createUser({ key: Key.generate(), ...label })),
  schedule: async ({ months, timeZone, ...rest }, by) =>
    receipt(await by.schedule({ ...rest, every: months && { months, timeZone } })),
  async transaction({ submissions = 1, ...request }, by) {
    const signed = await build(request, by).sign();
    while (--submissions > 0) await kanjo.submit(signed);
    return receipt(await kanjo.submit(signed));
  },
  dryRun: (request, by) => kanjo.dryRun(build(request, by)),
  attestPayeeName: (request, by) => by.attestPayeeName(request),
  payeeName: ({ wallet }) => kanjo.payeeName(wallet),
  getRequest: ({ id }) => kanjo.paymentRequest(id),
  proveRequest: async ({ id }) => (await kanjo.proveItem("payment_requests", idKey(id))).fact.record.status,
  books: ({ token }) => kanjo.books(token),
  trialBalance: ({ token, ...options }) => kanjo.trialBalance(token, options),
  closePeriod: async ({ token, date }, by) =>
    receipt(await by.closePeriod({ trialBalance: await kanjo.trialBalance(token, { date }) })),
  accruals: async (query) => (await collect(kanjo.accruals(query))).flatMap((page) => page.accruals),
  async payInterest({ counterparty, valueDate, ...query }, by) {
    const receipts = [];
    for await (const accruals of kanjo.accruals(query))
      receipts.push(receipt(await by.payInterest({ accruals, counterparty, valueDate })));
    return receipts.filter(Boolean);
  },
  interbankPosition: ({ token }) => kanjo.interbankPosition(token),
  balance: ({ wallet, token }) => kanjo.balance(wallet, token),
  journal: ({ wallet, ...options }) => collect(kanjo.journal(wallet, paged(options))),
  wallets: async (filter) => (await collect(kanjo.wallets(paged(filter)))).map(({ id }) => id),
  findUser: async (search) => (await kanjo.findUser(search))?.id,
  findPayment: async (search) => (await kanjo.findPayment(search))?.id,
  getPayment: ({ id }) => kanjo.payment(id),
  getHold: ({ id }) => kanjo.hold(id),
  payments: (filter) => collect(kanjo.payments(paged(filter))),
  holds: (filter) => collect(kanjo.holds(paged(filter))),
  outcomeOfKey: async ({ user, key }) => receipt(await kanjo.outcomeOfKey(user, key)),
  async statement({ wallet, ...options }) {
    const { opening_booked_minor, closing_booked_minor, closing_available_minor, entries } = await kanjo.statement(
      wallet,
      options,
    );
    return {
      opening: opening_booked_minor,
      closing: closing_booked_minor,
      available: closing_available_minor,
      entries: entries.length,
    };
  },
  async proveStatement({ wallet, ...options }) {
    const { opening, closing, lines } = (await kanjo.proveStatement(wallet, options)).fact;
    const entries = lines.filter((it) => isBooked(it.posting)).length;
    return {
      opening: bookedBalance(opening),
      closing: bookedBalance(closing),
      available: closing.balance_minor,
      entries,
    };
  },
  proveWallet: async ({ wallet }) =>
    Object.fromEntries((await kanjo.proveWallet(wallet)).fact.states.map((it) => [it.token, it.balance_minor])),
  proveTransaction: async ({ id }) => (await kanjo.proveTransaction(id)).fact.receipt.result,
  subscribe(options) {
    const own = (subscription = { events: [], wanted: Infinity, stop: new AbortController() });
    const receive = async () => {
      for await (const event of kanjo.events({ ...options, signal: own.stop.signal })) {
        if (own.events.push(event) >= own.wanted) break;
      }
    };
    own.done = inBackground(receive());
  },
  async events({ count }) {
    subscription.wanted = count;
    if (subscription.events.length >= count) subscription.stop.abort();
    await subscription.done;
    return subscription.events.slice(0, count);
  },
  startPayments({ concurrency, ...payment }, by) {
    const own = (payments = { ids: [], isRunning: true });
    const task = async (_, index) => {
      while (own.isRunning)
        own.ids.push((await by.pay({ ...payment, idempotencyKey: index % 2 ? randomUUID() : undefined })).id);
    };
    own.done = inBackground(Promise.all(Array.from({ length: concurrency }, task)));
  },
  async stopPayments() {
    payments.isRunning = false;
    await payments.done;
    return payments.ids;
  },
};

for await (const line of createInterface(process.stdin)) {
  const { call, by, ...request } = JSON.parse(line);
  const run = CALLS[camel(call)] ?? (async (options, account) => receipt(await account[camel(call)](options)));
  try {
    console.log(stringify({ ok: (await run(camelKeys(request), accounts[by])) ?? null }));
  } catch (error) {
    if (!(error instanceof KanjoError)) throw error;
    const kind = error.name
      .replace("Error", "")
      .replace(/\B[A-Z]/g, "_$&")
      .toLowerCase();
    const { code, commonHeight: common_height, resumeAfter: resume_after } = error;
    const duplicate_of = error.duplicateOf ?? undefined;
    console.log(stringify({ error: { kind, code, common_height, resume_after, duplicate_of } }));
  }
}
