/** The console beside a Wallets Manager, as the support staff of an issuer of dollars use it. */

import type { Page } from "@playwright/test";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { type DevNode, expect, inspect, test } from "../support";
import { button, signIn, switchToJapanese } from "./helpers";

test.use({ flags: ["--wallets", "127.0.0.1:0"] });

const terms = { from: "buyer", to: "shop", token: "USD" };
const rows = (page: Page, name: string) => page.getByRole("table", { name }).locator("tbody tr");

async function openAccounts(node: DevNode) {
  const dollar = "token create USD --name Dollar --decimals 2 --issuer operator --charter regulated";
  await node.cli(...`${dollar} --fee-bp 100 --fee-to operator`.split(" "));
  await node.cli("token", "issue", "USD", "manager", "1000");
  for (const external_id of ["buyer", "shop"]) await node.rest("customers", { external_id });
  await node.rest("top-ups", { customer: "buyer", token: "USD", amount: "100.00" });
}

async function giveSecondKey(page: Page, key: string) {
  await page.getByLabel("Your API key for the Wallets Manager").fill(key);
  await button(page, "Use this key").click();
}

test("a clerk finds a payment on the first page, and refunds it with its own API key @smoke", async ({
  page,
  node,
}) => {
  await openAccounts(node);
  const { id } = await node.rest("payments", { ...terms, amount: "12.50", external_id: "order-1" });
  const data = join(node.data, "wallets");
  const { key } = await node.cli("api-key", "create", "clerk", "--data", data, "--scope", "submit,read-all");
  await page.goto("/#/console");
  await expect(rows(page, "Latest payments").first()).toContainText(/buyer.*shop.*order-1.*12.50 USD/);
  await expect(rows(page, "Customers").filter({ hasText: "buyer" })).toHaveCount(1);
  await expect(page.getByRole("link", { name: /^(Zones|Interbank|Netting|Bridges|Books)$/ })).toHaveCount(0);
  await inspect(page, "console-first-page");

  await rows(page, "Latest payments").getByRole("link", { name: "Payment" }).first().click();
  await page.getByLabel("Amount (optional)").fill("2.50");
  await button(page, "Review refund").click();
  await giveSecondKey(page, node.read("auth/admin.key"));
  await expect(page.getByRole("alert")).toBeVisible();
  await giveSecondKey(page, key);
  await expect(button(page, "Refund now")).toBeVisible();
  await inspect(page, "console-manager-refund");
  // The manager refunds, but its answer is lost. The second click must not refund again.
  await page.route(/\/v1\/refunds$/, (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await button(page, "Refund now").click();
  await expect(page.getByRole("alert")).toContainText("It is safe to try again");
  await button(page, "Refund now").click();
  await expect(rows(page, "Timeline")).toHaveText([/Paid.*12.50/, /Refunded.*2.50/]);
  expect((await node.rest(`payments/${id}`)).refunded).toBe("2.50");
  expect(JSON.stringify(await node.cli("wallets-manager", "audit", "--data", data))).toContain("clerk");
});

test("a clerk signs in once, and revoking that key ends its refunds", async ({ page, node }) => {
  await openAccounts(node);
  const { id, transaction_id } = await node.rest("payments", { ...terms, amount: "12.50" });
  const places = ["--data", node.data, "--manager", join(node.data, "wallets")];
  const { key } = await node.cli("api-key", "create", "ann", ...places, "--scope", "submit,read-all");
  await page.goto("/#/console");
  await signIn(page, key);
  await rows(page, "Latest payments").getByRole("link", { name: "Payment" }).first().click();
  await page.getByLabel("Amount (optional)").fill("2.50");
  await button(page, "Review refund").click();
  const refund = page.waitForRequest((it) => it.method() === "POST" && it.url().endsWith("/v1/refunds"));
  await button(page, "Refund now").click();
  await expect(rows(page, "Timeline")).toHaveText([/Paid.*12.50/, /Refunded.*2.50/]);
  expect((await node.rest(`payments/${id}`)).refunded).toBe("2.50");

  await page.goto("about:blank");
  await node.cli("api-key", "revoke", "ann", "--data", node.data);
  const url = new URL(`/v1/transactions/${transaction_id}`, (await refund).url());
  const status = async () => (await fetch(url, { headers: { authorization: `Bearer ${key}` } })).status;
  await expect.poll(status).toBe(401);
});

test("a parked event is shown with its failure, and is delivered on request", async ({ page, node }) => {
  await openAccounts(node);
  let status = 500;
  const receiver = createServer((_, response) => response.writeHead(status).end()).listen(0, "127.0.0.1");
  await once(receiver, "listening");
  const url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/`;
  const options = ["--url", url, "--park-after", "1", "--data", join(node.data, "wallets")];
  await node.cli("wallets-manager", "webhook", "shop", ...options);
  await node.rest("payments", { ...terms, amount: "12.50" });
  await page.goto("/#/console");
  await page.getByRole("link", { name: "Webhooks" }).click();
  await giveSecondKey(page, node.read("wallets/api.key"));
  await expect(rows(page, "Parked events")).toHaveText([/payment.succeeded.*Failed.*500/], { timeout: 60_000 });
  await inspect(page, "console-webhooks");
  status = 204;
  await button(page, "Send again").click();
  await expect(rows(page, "Latest attempts").first()).toContainText("Delivered", { timeout: 60_000 });
  await expect(rows(page, "Parked events")).toHaveCount(0);
  await switchToJapanese(page);
  await inspect(page, "console-webhooks-ja");
  receiver.close();
});

test("a capture is no payment to oneself, and a reversed payment is headed as such", async ({ page, node }) => {
  await openAccounts(node);
  const hold = await node.rest("holds", { ...terms, amount: "40.00" });
  const capture = await node.rest(`holds/${hold.id}/capture`, { amount: "30.00" });
  await page.goto(`/#/blocks/${capture.height}`);
  await expect(rows(page, "Transactions")).toHaveText([/buyer.*shop.*30.00 USD$/]);
  await node.cli("reverse", capture.id, "--token", "USD", "--reason", "FRAUD");
  await page.goto(`/#/transactions/${capture.transaction_id}`);
  await expect(page.getByRole("main").locator("header").first()).toContainText("Reversed");
  await expect(rows(page, "Postings").filter({ hasText: /buyer.*buyer/ })).toHaveCount(0);
  await inspect(page, "explorer-reversed-capture");
});
