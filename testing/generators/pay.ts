/** Pays through a Wallets Manager and at a node, with the types that openapi-typescript generates. */

import createClient from "openapi-fetch";
import type { components, paths as NodePaths } from "./node.js";
import type { paths as WalletsPaths } from "./wallets.js";

const headers = { authorization: `Bearer ${process.env.WALLETS_KEY}` };
const manager = createClient<WalletsPaths>({ baseUrl: process.env.WALLETS, headers });
const pay = (key: string) =>
  manager.POST("/v1/payments", {
    params: { header: { "Idempotency-Key": key } },
    body: { from: "alice", to: "shop", token: "JPY", amount: "12", external_id: "order-ts" },
  });
const { data: paid } = await pay("ts-1");
console.log(paid?.kind, paid?.amount, paid?.token);
console.log((await pay("ts-2")).error?.code);

// A node takes only signed transactions.
const body: components["schemas"]["SignedTransaction"] = JSON.parse(process.argv[2]);
const node = createClient<NodePaths>({ baseUrl: process.env.KANJO_NODE });
console.log((await node.POST("/v1/transactions", { body })).response.status);
