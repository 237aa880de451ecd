import { closingAction } from "@kanjo/sdk";
import type { Locator, Page } from "@playwright/test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type DevNode, expect, inspect, tamper, test } from "../support";
import { createBanks, TERMS } from "../support/banks";
import { button, switchToJapanese } from "./helpers";
import { decide, propose, setUp, unlock } from "./officers";

const operatorKey = (node: DevNode) => ({ file: join(node.data, "home/keys/operator.json") });
const panel = (page: Page, name: string) => page.getByRole("region", { name, exact: true });

async function open(page: Page, route: string, token: string) {
  await page.goto(`/#/console/${route}`);
  await page.getByLabel("Token", { exact: true }).selectOption(token);
}

/** Fills in a form, and goes on to its review. */
async function review(form: Locator, fields: Record<string, string>, choices: Record<string, string> = {}) {
  for (const [name, text] of Object.entries(fields)) await form.getByRole("textbox", { name }).fill(text);
  for (const [name, value] of Object.entries(choices)) await form.getByRole("combobox", { name }).selectOption(value);
  await form.getByRole("button", { name: "Review" }).click();
}

async function sign(form: Locator) {
  await form.getByRole("button", { name: "Sign", exact: true }).click();
  await expect(form.getByText("Recorded")).toBeVisible();
}

test("the accountant opens the books, builds the chart and pays interest, and the tree adds up", async ({
  page,
  node,
}) => {
  test.slow();
  const [{ operator }, alice] = [node, await node.customer("Alice", "0")];
  await operator.createToken({ symbol: "GBP", name: "Pound", decimals: 2, policy: { credit: true } });
  await open(page, "books", "GBP");
  await review(panel(page, "Open the books"), {});
  await unlock(page, operatorKey(node));
  await button(page, "Sign").click();

  const define = panel(page, "Define a category");
  await review(define, { Category: "expenses:interest" }, { "Normal side": "debit" });
  await button(page, "Sign").click();
  await expect(define).toContainText("The chart lacks this category or its parent");
  await button(page, "Back to the form").click();
  for (const Category of ["expenses", "expenses:interest"]) {
    await review(define, { Category });
    await sign(define);
  }
  const classify = panel(page, "Classify a wallet");
  await review(classify, { Wallet: operator.wallet, Since: "2024-01-01" }, { Category: "expenses:interest" });
  await expect(classify).toContainText("Categoryexpenses:interest");
  await inspect(page, "console-books-chart");
  await sign(classify);

  const deposit = { to: alice.wallet, amount: "1000", token: "GBP" };
  await operator.transaction().valueDate("2024-02-01").issue(deposit).issue(deposit).submit();
  await operator.issue(deposit);
  await page.getByRole("tab", { name: "Interest" }).click();
  const interest = panel(page, "Interest on end-of-day balances");
  const terms = { "First day": "2024-02-01", "Last day": "2024-02-29", "Annual rate": "3.6", Wallet: operator.wallet };
  await review(interest, terms, { "Day count": "act_360" });
  await expect(interest.getByRole("row", { name: "Alice" })).toContainText("5.80 GBP");
  await inspect(page, "console-books-interest");
  await sign(interest);
  await review(interest, {});
  await expect(interest).toContainText("No interest is due");
  await inspect(page, "console-books-interest-form");

  await open(page, "trial-balance", "GBP");
  const categories = panel(page, "Categories");
  await expect(categories.getByRole("row", { name: "liabilities" })).toContainText("3,005.80");
  await page.getByLabel("As of date").fill("2024-02-29");
  await expect(categories.getByRole("row", { name: "liabilities" })).toContainText("2,005.80");
  const [file] = await Promise.all([page.waitForEvent("download"), categories.getByRole("button").click()]);
  expect(readFileSync(await file.path(), "utf8").split("\r\n")).toEqual([
    "\ufeffcategory,normal_side,debit,credit,balance",
    "expenses,debit,5.80,0.00,5.80",
    "expenses:interest,debit,5.80,0.00,5.80",
    "liabilities,credit,0.00,2005.80,2005.80",
    "liabilities:customers,credit,0.00,2005.80,2005.80",
    "",
  ]);
  await inspect(page, "console-trial-balance");

  await page.goto(`/#/wallets/${operator.wallet}?token=${(await node.kanjo.token("GBP")).id}`);
  await expect(page.locator(".balance[aria-pressed=true]")).toHaveText("5.80 GBP debit");
  await expect(page.getByRole("table", { name: "Statement" })).toContainText("Value date 2024-02-29");
  await inspect(page, "explorer-debit-balance");
  await page.goto(`/#/console/support/customers/${operator.user}`);
  await expect(panel(page, "Wallets").getByRole("row", { name: "GBP" })).toContainText("Needs no funds");
});

test("two accountants close a period, and the approver sees whether its digest is right", async ({ page, node }) => {
  test.slow();
  const [{ maker, checker, alice }, { kanjo, operator }] = [await setUp(node), node];
  const { id: token } = await kanjo.token("GBP");
  await operator.openBooks({ token, timeZone: "Asia/Tokyo", defaultCategory: "liabilities" });
  await operator.transaction().valueDate("2024-02-01").issue({ to: alice.wallet, amount: "70", token }).submit();
  await node.cli("token", "role", "set", "GBP", `accountant=${maker.account.user},${checker.account.user}:2`);

  // The digest of January, in which nothing happened.
  const action = closingAction({ ...(await kanjo.trialBalance(token, { date: "2024-01-31" })), date: "2024-02-29" });
  const request = { action, reason: { code: "PERIOD_END" }, expires_ms: Date.now() + 3_600_000 };
  const { created } = await maker.account.transaction().add({ type: "action", request }).submit();
  await page.goto(`/#/console/approvals/${created[0]!.id}`);
  await unlock(page, checker);
  await expect(page.getByText("The digest is wrong")).toBeVisible();
  await expect(button(page, "Sign and approve")).toBeHidden();
  await inspect(page, "console-wrong-close");
  await decide(page, "Reject", "Rejected");

  await open(page, "books", "GBP");
  await page.getByRole("tab", { name: "Periods" }).click();
  await review(panel(page, "Close a period"), { "Last day": "2024-02-29" });
  await expect(page.getByRole("group", { name: "Total credit" })).toContainText("70.00");
  await propose(page);
  await expect(page.getByText("The digest is right")).toBeVisible();
  await button(page, /^Lock key/).click();
  await unlock(page, maker);
  await decide(page, "Sign and approve", "Executed");

  await open(page, "books", "GBP");
  await page.getByRole("tab", { name: "Periods" }).click();
  await expect(page.getByRole("row", { name: "2024-02-29" })).toContainText("Matches");
  await switchToJapanese(page);
  await inspect(page, "console-books-periods-ja");
  await tamper(page, /trial-balance/, (it) => (it.lines[0].credit_minor = "1"));
  await page.getByRole("link", { name: "2024-02-29" }).click();
  await expect(page.getByText("ダイジェストが一致しません")).toBeVisible();
});

test("a bank sets its terms, runs a round, and reverses a payment from another bank", async ({ page, node }) => {
  test.slow();
  const [{ kanjo, operator }, bank] = [node, await createBanks(node)];
  const [alice, bob] = [await node.customer("Alice", "0"), await node.customer("Bob", "0")];
  await open(page, "interbank", "AJPY");
  const terms = panel(page, "Set terms");
  const fields = { "Other bank": "bjpy", "Settlement token": "JPY", "Settlement wallet": operator.wallet };
  await review(terms, { ...fields, Limit: TERMS.limit }, { Settlement: "netting" });
  await unlock(page, operatorKey(node));
  await sign(terms);

  await bank.issue({ to: bob.wallet, amount: "3000", token: "BJPY" });
  await operator.issue({ to: bank.wallet, amount: "2000", token: "JPY" });
  await alice
    .transaction()
    .signedBy(operator)
    .setBank({ tokens: ["AJPY"] })
    .submit();
  const { id } = await bob.pay({ to: alice.wallet, amount: "1200", token: "BJPY" });
  const agreement = page.getByRole("row", { name: "BJPY" });
  await expect(agreement).toContainText("1,200 AJPYOwed to this bank");
  const round = panel(page, "Run a round");
  await review(round, {});
  await expect(round).toContainText("1,200 JPY");
  await inspect(page, "console-interbank");
  await sign(round);
  await expect(agreement).not.toContainText("Owed");
  expect(`${(await kanjo.balance(bank.wallet, "JPY")).balance}`).toBe("800");

  await page.goto(`/#/console/support/payments/${id}-0`);
  await expect(panel(page, "Details")).toContainText("Payer's currencyBJPY");
  await page.getByRole("link", { name: "Propose a reversal" }).click();
  await page.getByLabel("Reason code").fill("fraud");
  await button(page, "Review").click();
  await button(page, "Sign and execute").click();
  await expect(page.getByText("Executed")).toBeVisible();
  expect(`${(await kanjo.balance(bob.wallet, "BJPY")).balance}`).toBe("3000");
  await page.goto(`/#/transactions/${id}`);
  await expect(page.getByRole("heading", { name: "Transfer", exact: true })).toBeVisible();
  await expect(panel(page, "Status and timeline").getByRole("table")).toHaveCount(1);
  await inspect(page, "explorer-interbank");
});
