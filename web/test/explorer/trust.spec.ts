/** What the browser does when the node lies, changes, disappears or demands a key. */

import { stringify } from "@kanjo/sdk";
import type { Page } from "@playwright/test";
import { readFileSync, rmSync } from "node:fs";
import { type DevNode, expect, expectAccessible, inspect, settled, tamper, test } from "../support";

const marks = (page: Page, state: string) => page.locator(`[data-proof=${state}]`);
const json = (name: string, text: string) => ({ name, mimeType: "application/json", buffer: Buffer.from(text) });

async function pay(node: DevNode) {
  const [aiko, cafe] = [await node.customer("Aiko"), await node.customer("Cafe", "0")];
  return { aiko, cafe, ...(await aiko.pay({ to: cafe.wallet, amount: "1200", token: "JPY" })) };
}

test("a tampered balance is flagged and not shown @smoke", async ({ page, node }) => {
  const { cafe } = await pay(node);
  await page.goto(`/#/wallets/${cafe.wallet}`);
  const balances = page.getByRole("region", { name: "Balances" });
  await expect(balances).toContainText(/Verified.*1,200 JPY/);
  await tamper(page, /proofs\/wallets\/\w+\?/, ({ proof }) => (proof.states[0].record.balance_minor = "777777"));
  await expect(balances).toContainText(/Verification failed.*tampered/);
  await expect(page.getByRole("main")).not.toContainText("777,777");
});

test("every kind of false answer is flagged", async ({ page, node }) => {
  const { aiko, cafe, id, height } = await pay(node);
  const [wallet, transaction] = [`wallets/${cafe.wallet}`, `transactions/${id}`];
  const another = JSON.parse(stringify((await node.kanjo.proveWallet(aiko.wallet)).file));
  const lies: [route: string, request: RegExp, change: (json: any) => unknown][] = [
    [wallet, /v1\/wallets\/\w+$/, (it) => (it.balances[0].balance_minor = "777777")],
    [wallet, /proofs\/wallets\/\w+\?/, (it) => Object.assign(it, another)],
    [wallet, /\/statement/, (it) => (it.proof.versions[0].journal.postings[0].posting.amount_minor = "777777")],
    [transaction, /v1\/transactions\//, (it) => (it.transaction.body.operations[0].amount_minor = "777777")],
    [transaction, /v1\/transactions\//, (it) => (it.entries[0].amount_minor = "777777")],
    [transaction, /proofs\/transactions/, (it) => (it.proof.receipt.receipt.result = "insufficient_funds")],
    [`blocks/${height}`, /proofs\/blocks/, (it) => (it.proof.at.header.transactions = 777777)],
    [`blocks/${height}`, /proofs\/blocks/, (it) => (it.proof.at.certificate.votes = [])],
    ["tokens/JPY", /proofs\/tokens/, (it) => (it.proof.row.record.issued_minor = "777777")],
    ["tokens/JPY", /v1\/tokens\/2$/, (it) => (it.decimals = 2)],
    [`users/${cafe.user}`, /v1\/users\//, (it) => (it.current.record.sponsor = aiko.user)],
  ];
  for (const [route, request, change] of lies) {
    await test.step(`${route} ${request}`, async () => {
      await page.goto("about:blank");
      await page.unrouteAll();
      await tamper(page, request, change);
      await page.goto(`/#/${route}`);
      await expect(marks(page, "failed").first()).toBeVisible();
      await settled(page);
      await expect(page.getByRole("main")).not.toContainText("777,777");
    });
  }
  await inspect(page, "explorer-forged");

  await page.unrouteAll();
  await tamper(page, /wallet_states.*history/, (it) => (it.versions.at(-1).record.balance_minor = "777777"));
  await page.goto(`/#/${transaction}`);
  await expect(page.getByRole("region", { name: "Hash links" })).toContainText("Hash does not match");
  await expect(page.getByRole("main")).not.toContainText("777,777");
});

test("the page recovers when the node restarts @smoke", async ({ page, node }) => {
  const { aiko, cafe } = await pay(node);
  await page.goto(`/#/wallets/${cafe.wallet}`);
  const balances = page.getByRole("region", { name: "Balances" });
  await expect(balances).toContainText(/Verified.*1,200 JPY/);
  await node.stop("SIGKILL");
  await expect(page.getByText("Reconnecting")).toBeVisible();
  await expect(balances).toContainText("1,200 JPY");
  await page.getByRole("link", { name: "Tokens" }).click();
  await expect(page.getByRole("alert")).toContainText("No answer");

  await node.start();
  await expect(page.getByRole("link", { name: "JPY" })).toBeVisible();
  await expect(page.getByText("Reconnecting")).toBeHidden();
  await page.goBack();
  await aiko.pay({ to: cafe.wallet, amount: "34", token: "JPY" });
  await expect(balances).toContainText(/Verified.*1,234 JPY/);
});

test("the genesis is pinned, and another ledger is a warning", async ({ page, node }) => {
  await page.goto("/#/blocks/0");
  await page.getByRole("button", { name: "Trusted on first use" }).click();
  await expect(page.getByRole("dialog")).toContainText(node.kanjo.chain);
  await inspect(page, "explorer-pin");
  const warning = page.getByRole("heading", { name: "This is a different ledger" });
  await page.getByRole("textbox", { name: "Fingerprint" }).fill("ab".repeat(32));
  await page.keyboard.press("Enter");
  await expect(warning).toBeVisible();
  await page
    .getByRole("dialog")
    .locator("input[type=file]")
    .setInputFiles(json("genesis.json", node.read("genesis.json")));
  await expect(marks(page, "verified")).toBeVisible();
  await page.reload();
  await expect(page.getByRole("button", { name: "Pinned by you" })).toBeVisible();

  await node.stop();
  rmSync(node.data, { recursive: true });
  await node.start();
  await expect(warning).toBeVisible();
  await page.reload();
  await expect(warning).toBeVisible();
  await expect(marks(page, "verified")).toHaveCount(0);
  await inspect(page, "explorer-other-ledger");

  // A node that claims the pinned chain id still cannot prove anything.
  const pinned = JSON.parse((await page.evaluate(() => localStorage.getItem("kanjo.pin")))!).chain;
  await tamper(page, /v1\/status/, (it) => (it.chain = pinned));
  await expect(marks(page, "failed")).toBeVisible();
  await page.unrouteAll();

  await page.getByRole("checkbox").check();
  await page.getByRole("button", { name: "Trust the new ledger" }).click();
  await expect(marks(page, "verified")).toBeVisible();
  await expect(page.getByRole("button", { name: "Trusted on first use" })).toBeVisible();
});

test("a proof file is checked without the node", async ({ page, node }) => {
  const { cafe, id } = await pay(node);
  await page.goto(`/#/transactions/${id}`);
  await marks(page, "verified").click();
  const saved = page.waitForEvent("download");
  await page.getByRole("button", { name: "Download proof" }).click();
  const path = await (await saved).path();
  await node.cli("proof", "check", path, "--genesis", `${node.data}/genesis.json`);
  const statement = stringify((await node.kanjo.proveStatement(cafe.wallet, { token: "JPY" })).file);
  const [proof, genesis] = [readFileSync(path, "utf8"), node.read("genesis.json")];
  await page.keyboard.press("Escape");
  await node.stop();

  await page.getByRole("link", { name: "Check a proof" }).click();
  const dataTransfer = await page.evaluateHandle((text) => {
    const transfer = new DataTransfer();
    transfer.items.add(new File([text], "payment.json"));
    return transfer;
  }, proof);
  await page.getByText("Drop a proof file here").dispatchEvent("drop", { dataTransfer });
  await expect(marks(page, "verified")).toContainText("This transaction is final");
  await expect(page.getByRole("region", { name: "What it proves" })).toContainText(/Executed.*1,200 JPY/);
  await inspect(page, "explorer-proof-file");

  const input = page.getByRole("main").locator("input[type=file]");
  for (const text of [proof.replace('"1200"', '"1201"'), "{", "[]", ""]) {
    await input.setInputFiles(json("statement.json", statement));
    await expect(marks(page, "verified")).toContainText("none is missing");
    await input.setInputFiles(json("forged.json", text));
    await expect(marks(page, "failed")).toContainText("forged.json");
    await expect(marks(page, "verified")).toHaveCount(0);
  }
  await input.setInputFiles([json("junk.json", "[]"), json("proof.json", proof)]);
  await expect(marks(page, "failed")).toContainText("junk.json");
  await expect(marks(page, "verified")).toContainText("proof.json");
  await input.setInputFiles([json("proof.json", proof), json("genesis.json", genesis.replace("development", "other"))]);
  await expect(marks(page, "failed")).toContainText("another ledger");
});

test("a proof file names a token that is not in the genesis only as far as it proves it", async ({ page, node }) => {
  const { operator } = node;
  await operator.createToken({ symbol: "USD", name: "Dollar", decimals: 2, policy: {} });
  const cafe = await node.customer("Cafe", "0");
  await operator.issue({ to: operator.wallet, amount: "20", token: "USD" });
  const { id } = await operator.pay({ to: cafe.wallet, amount: "12.50", token: "USD" });
  await page.goto(`/#/transactions/${id}`);
  await marks(page, "verified").click();
  const saved = page.waitForEvent("download");
  await page.getByRole("button", { name: "Download proof" }).click();
  const proof = readFileSync(await (await saved).path(), "utf8");
  await page.keyboard.press("Escape");
  await node.stop();

  await page.getByRole("link", { name: "Check a proof" }).click();
  const input = page.getByRole("main").locator("input[type=file]");
  const content = page.getByRole("region", { name: "What it proves" });
  await input.setInputFiles(json("payment.json", proof));
  await expect(content).toContainText("12.50 USD");
  await expect(marks(page, "verified")).toContainText("A payee at another bank");
  await input.setInputFiles(json("forged.json", proof.replace('"USD"', '"EUR"')));
  await expect(content).toContainText("1,250");
  await expect(content).not.toContainText("EUR");
});

test("a node with credentials asks for a key, and a customer's key shows only its own", async ({ page, node }) => {
  const { aiko, cafe } = await pay(node);
  const leg = { amount: "3", token: "JPY" };
  const payroll = await aiko
    .transaction()
    .pay({ ...leg, to: cafe.wallet })
    .pay({ ...leg, to: node.operator.wallet })
    .submit();
  await node.cli(
    "api-key",
    "create",
    "cafe",
    "--data",
    node.data,
    "--scope",
    "read-own",
    "--user",
    cafe.user,
    "--out",
    `${node.data}/cafe.key`,
  );
  await page.goto("/#/wallets");
  await page.getByLabel("API key", { exact: true }).fill("kanjo_sk_wrong");
  await page.keyboard.press("Enter");
  await expect(page.getByText("does not accept this API key")).toBeVisible();
  await inspect(page, "explorer-sign-in");
  await page.getByLabel("API key", { exact: true }).fill(node.read("cafe.key"));
  await page.keyboard.press("Enter");
  await expect(page.getByRole("row")).toHaveText([/Wallet/, /Cafe.*1,203 JPY/]);

  await page.goto(`/#/wallets/${cafe.wallet}`);
  await expect(marks(page, "verified")).toHaveCount(2);
  await expect(page.getByRole("region", { name: "Hash links" })).toContainText("Not available to you");
  await expect(page.getByRole("alert")).toHaveCount(0);
  // Asking for the names of counterparties would fill the audit log and raise an alert.
  expect(JSON.stringify(await node.cli("api-key", "audit", "--data", node.data))).not.toMatch(
    /v1\/(users|wallets)\/kj/,
  );
  await page.goto(`/#/transactions/${payroll.id}`);
  await expect(page.getByRole("main")).toContainText(/Not verified.*One operation concerns others/);
  await page.goto(`/#/wallets/${aiko.wallet}`);
  await expect(page.getByRole("alert")).toContainText("Not found");
  await expectAccessible(page);

  await node.cli("api-key", "revoke", "cafe", "--data", node.data);
  await expect(page.getByText("no longer accepts your API key")).toBeVisible();
});
