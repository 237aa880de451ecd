// The tests in this directory need `kanjo dev`: KANJO_NODE is its URL, and KANJO_DEV its directory.
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { Kanjo, Key } from "../../dist/index.js";

export const node = process.env.KANJO_NODE;
export const genesis = readFileSync(`${process.env.KANJO_DEV}/genesis.json`, "utf8");
export const operatorFile = readFileSync(`${process.env.KANJO_DEV}/home/keys/operator.json`, "utf8");
export const kanjo = await Kanjo.connect({ nodes: [node], genesis });
export const operator = kanjo.account(await Key.fromFile(operatorFile));

/** Returns the key of a new user who has 100,000 JPY. */
export async function fundedKey() {
  const key = Key.generate();
  const { wallet } = await operator.createUser({ key });
  await operator.issue({ to: wallet, amount: "100000", token: "JPY" });
  return key;
}

/**
 * Returns a client whose requests go through `intercept(url, forward)`, which can drop or change
 * them.
 */
export function connectThrough(intercept, options = {}) {
  const through = async (url, init) => intercept(url, (target = url) => fetch(target, init), init);
  return Kanjo.connect({ nodes: [node], genesis, fetch: through, ...options });
}

/**
 * Starts a proxy that passes each request on to the node, and then calls `afterwards` instead of
 * responding.
 */
export async function startLossyProxy(t, afterwards) {
  const server = createServer(async (request, response) => {
    const headers = { "content-type": request.headers["content-type"] };
    await (await fetch(node + request.url, { method: "POST", headers, body: await buffer(request) })).arrayBuffer();
    afterwards(response);
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}
