/** A node that replays true proofs or withholds them, and a payer who sends something else. */

import type { Page } from "@playwright/test";
import { expect, tamper } from "../support";
import { test } from "./phone";

/** Records the node's next answer at `url`. Returns a function after which the node gives only that. */
async function record(page: Page, url: RegExp) {
  const request = await page.waitForRequest(url);
  const body = await (await request.response())!.text();
  return async () => {
    await page.route(url, (route) => route.fulfill({ body, contentType: "application/json" }));
    await page.waitForResponse(url);
  };
}

test("an old proof of the keys cannot bring back a removed device", async ({ node, newPhone }) => {
  const alice = await (await newPhone()).signUp();
  async function add(digit: string) {
    await alice.open("/settings/devices/add");
    await alice.paste(
      `${node.url}/#/wallet/key?chain=${node.kanjo.chain}&user=${alice.user}&key=passkey:${digit.repeat(64)}`,
    );
    await alice.page.getByLabel("The new phone shows the same code").check();
    await alice.press("Add with passkey");
  }
  await add("f");
  await expect(alice.page.locator(".row")).toHaveCount(2);
  const replay = await record(alice.page, /proofs\/records\/users/);
  await alice.press("Remove");
  await alice.press("Remove with passkey");
  await expect(alice.page.locator(".row")).toHaveCount(1);

  await replay();
  await alice.page.reload();
  await alice.press("Unlock");
  await alice.see("Each of these passkeys");
  await add("e");
  await alice.see("The node's answer is out of date.");

  // A device that has not seen the removal believes the old list, and the ledger stops it.
  await alice.open("");
  await alice.page.evaluate((user) => localStorage.removeItem(`kanjo.wallet.seen.${user}`), alice.user);
  await alice.page.reload();
  await alice.press("Unlock");
  await alice.expectBalance("10,000 JPY");
  await add("e");
  await alice.see(/Your devices have changed meanwhile/);
  expect(await node.cli("user", "show", alice.user).then(JSON.stringify)).not.toContain("f".repeat(64));
});

test("a fee that rises after it was shown is not paid", async ({ node, newPhone }) => {
  const alice = await (await newPhone()).signUp();
  const fee = { flat_minor: 50n, basis_points: 0, receiver: node.operator.wallet };
  await node.operator.createToken({ symbol: "FEE", name: "Fee", decimals: 0, policy: { fee } });
  await node.operator.issue({ to: alice.wallet, amount: "1000", token: "FEE" });
  const setFee = (flat: string) =>
    node.cli("token", "policy", "set", "FEE", "--fee-flat", flat, "--fee-to", fee.receiver);
  await setFee("1");
  await alice.prepare(node.operator.wallet, "100", "FEE");
  await alice.see("101 FEE");
  await setFee("2");
  await alice.press("Pay with passkey");
  await alice.expectOutcome("Not paid");
  await alice.see(/The fee has risen since you saw it/);
});

test("a code without an amount reports only a true rise, and in the token that it names", async ({
  node,
  newPhone,
}) => {
  const shop = await (await newPhone()).signUp();
  const [alerts, url] = [shop.page.getByRole("alert"), /proofs\/wallets\/\w+$/];
  await node.operator.createToken({ symbol: "JPY0", name: "Yen", decimals: 0, policy: {} });
  const replay = await record(shop.page, url);
  await shop.pay(node.operator.wallet, "2400");
  await shop.open("");
  await shop.expectBalance("7,600 JPY");
  await shop.open("/request");
  await shop.page.getByLabel("Currency").selectOption("VSM");
  await shop.page.getByLabel("Currency").selectOption("JPY");
  await shop.page.waitForResponse(url);
  await replay();
  await shop.page.waitForResponse(url);
  await expect(alerts).toHaveCount(0);

  await shop.page.unrouteAll();
  await node.operator.issue({ to: shop.wallet, amount: "2400", token: "JPY" });
  await node.operator.issue({ to: shop.wallet, amount: "2400", token: "JPY0" });
  await expect(alerts).toHaveText(["Your balance has risen+2,400 JPY", "This is not what you requested+2,400 JPY0"]);
});

test("a stranger's token does not come first, and a payment without a proof is not a success", async ({
  node,
  newPhone,
}) => {
  const alice = await (await newPhone()).signUp();
  await node.operator.createToken({ symbol: "JPY0", name: "Yen", decimals: 0, policy: {} });
  for (const amount of ["1", "2"]) await node.operator.issue({ to: alice.wallet, amount, token: "JPY0" });
  await alice.see("3 JPY0");
  await alice.expectBalance("10,000 JPY");
  await alice.prepare(node.operator.wallet, "10001");
  await expect(alice.page.getByRole("alert").last()).toHaveText("This is more than your balanceBalance 10,000 JPY");

  await alice.open("");
  await alice.page.route(/proofs\/transactions/, (route) => route.fulfill({ status: 404, json: {} }));
  await alice.prepare(node.operator.wallet, "1");
  await alice.press("Pay with passkey");
  await alice.expectOutcome(/has not proven it/);
});

test("a server that drops the session says so at sign-up", async ({ newPhone }) => {
  const phone = await newPhone();
  await phone.page.route(/sign-up/, (route) => route.continue({ headers: {} }));
  await phone.page.goto("/#/wallet");
  await phone.press("Create an account");
  await phone.see(/can start it with --passkeys/);
});

test("a node cannot pass off another payment as that of a request, or change a receipt", async ({ node, newPhone }) => {
  const [shop, payer] = [await (await newPhone()).signUp(), await node.customer("Payer")];
  await shop.request("700", "invoice 1");
  const { id } = await payer.pay({ to: shop.wallet, amount: "700", token: "JPY", reference: "invoice 1" });
  const payment = await node.kanjo.get({ parse: (json) => json }, `payments/${id}`);
  await tamper(shop.page, /payment-requests/, (json) => Object.assign(json, { status: "paid", payment }));
  await shop.expectOutcome(/your passbook has no such payment/);

  await tamper(shop.page, /v1\/payments\//, (json) => (json.amount_minor = "7000"));
  await shop.open(`/receipts/${id}`);
  await expect(shop.page.locator("[data-proof=failed]")).toBeVisible();
  await expect(shop.page.getByText("7,000")).toHaveCount(0);
});
