/** Finding things, reading them, and following their links. */

import { Key } from "@kanjo/sdk";
import type { Page } from "@playwright/test";
import { readFileSync } from "node:fs";
import { expect, expectAccessible, inspect, settled, test } from "../support";

const panel = (page: Page, name: string) => page.getByRole("region", { name, exact: true });
const heading = (page: Page) => page.getByRole("heading", { level: 1 });

async function search(page: Page, text: string) {
  await page.getByRole("searchbox").fill(text);
  await page.keyboard.press("Enter");
}

test("a payment appears live, is found by its reference, and is verified @smoke", async ({ page, node }) => {
  const [aiko, cafe] = [await node.customer("Aiko"), await node.customer("Cafe", "0")];
  await page.goto("/");
  await expect(panel(page, "Latest blocks").getByRole("row")).toHaveCount(5);
  const { id } = await aiko.pay({ to: cafe.wallet, amount: "1200", token: "JPY", reference: "table 7" });
  await expect(panel(page, "Latest blocks").getByRole("row").nth(1)).toContainText(/^4.*node-1/);
  await expect(panel(page, "Time to finality").getByRole("application")).toBeVisible();

  await search(page, "table 7");
  await panel(page, "Payments with this reference")
    .getByRole("link", { name: id.slice(0, 8) })
    .click();
  await expect(panel(page, "Signed transaction")).toContainText(/Verified.*1,200 JPY.*Aiko.*Cafe.*table 7.*Executed/);
  await expectAccessible(page);
});

test("one search box finds every kind of id and name", async ({ page, node }) => {
  const shop = await node.operator.createUser({ key: Key.generate(), externalId: "shop-9" });
  const aiko = await node.customer("Aiko");
  const payment = { to: shop.wallet, amount: "5", token: "JPY" };
  const { id } = await aiko.pay({ ...payment, externalId: "order 1/2&?" });
  const { holdId } = await aiko.hold({ ...payment, expiresAt: Date.now() + 3_600_000 });
  await page.goto("/");
  for (const [text, route] of [
    [id.toUpperCase(), `transactions/${id}`],
    [` ${aiko.wallet} `, `wallets/${aiko.wallet}`],
    [`${id}-0`, `transactions/${id}`],
    [aiko.user, `users/${aiko.user}`],
    ["order 1/2&?", `transactions/${id}`],
    ["operator", `users/${node.operator.user}`],
    [holdId, `records/pending_payments/${holdId}`],
    ["jpy", "tokens/JPY"],
    ["2", "blocks/2"],
    [(await node.kanjo.proveBlock(3)).at.header, "blocks/3"],
    [node.kanjo.chain, "blocks/0"],
  ] as const) {
    await search(page, text);
    await expect(page).toHaveURL(`/#/${route}`);
    await expect(page.locator("[data-proof=verified]").first()).toBeVisible();
  }
  await search(page, "shop-9");
  await expect(panel(page, "Matches").getByRole("row")).toHaveText([/Kind/, /User.*operator/, /Wallet.*operator/]);
  for (const text of ["999", "0".repeat(64), "語".repeat(100), "../status"]) {
    await search(page, text);
    await expect(page.getByRole("main")).toContainText(`${text}Nothing found`);
  }
  await search(page, "kjw1qqqq");
  await expect(page.getByRole("alert")).toContainText("Not found");

  await node.operator.issue({ ...payment, externalId: "order 1/2&?" });
  await search(page, "order 1/2&?");
  await expect(page.getByRole("main")).toContainText("Several users");
  await search(page, `order 1/2&? ${aiko.user}`);
  await expect(page).toHaveURL(`/#/transactions/${id}`);
});

test("a statement has exact amounts and local times, pages, and exports", async ({ page, node }) => {
  const aiko = await node.customer("Aiko", "0");
  const issue = (amount: string) => node.operator.issue({ to: aiko.wallet, amount, token: "VSM" });
  await issue("123456789012345678901.000001");
  await Promise.all(Array.from({ length: 119 }, () => issue("0.25")));
  await page.goto(`/#/wallets/${aiko.wallet}`);
  await expect(panel(page, "Balances")).toContainText("123,456,789,012,345,678,930.750001 VSM");
  const statement = panel(page, "Statement");
  await expect(statement).toContainText(/Verified.*Brought forward123,456,789,012,345,678,905.750001 VSM/);

  const time = statement.locator("time").first();
  const instant = new Date((await time.getAttribute("datetime"))!);
  await expect(time).toHaveText(instant.toLocaleTimeString("en-GB", { timeZone: "Asia/Tokyo" }));

  await statement.getByLabel("From", { exact: true }).fill("2001-01-01");
  await expect(statement.getByRole("row").nth(1)).toContainText("+123,456,789,012,345,678,901.000001 VSM");
  await statement.getByRole("button", { name: "Next" }).click();
  await expect(statement.getByRole("row").nth(1)).toContainText("+0.25 VSM123,456,789,012,345,678,903.500001 VSM");
  const saved = page.waitForEvent("download");
  await statement.getByRole("button", { name: "Export CSV" }).click();
  const csv = readFileSync(await (await saved).path(), "utf8");
  expect(csv.match(/,issue,/g)).toHaveLength(120);
  expect(csv.lastIndexOf("\ufeff")).toBe(0);
  await expect(page.getByText("The CSV file is as reported by the node.")).toBeVisible();
  await statement.getByLabel("To", { exact: true }).fill("2000-12-31");
  await expect(statement).toContainText("The first day is after the last.");
  await statement.getByLabel("To", { exact: true }).fill("2001-12-31");
  await expect(statement).toContainText("No entries in this period");
});

test("the hash links of a balance lead back to the genesis", async ({ page, node }) => {
  const aiko = await node.customer("Aiko", "0");
  for (const amount of ["1", "2", "4"]) await node.operator.pay({ to: aiko.wallet, amount, token: "VSM" });
  await page.goto(`/#/wallets/${aiko.wallet}`);
  const graph = panel(page, "Hash links");
  const focus = graph.locator("[aria-current=true]");
  await expect(focus).toContainText(/v3.*7\.00 VSM.*Aiko/);
  await graph.getByRole("button", { name: /v3.*999,997\.00 VSM/ }).click();
  await expect(focus).toContainText("operator");
  await graph.getByRole("button", { name: /v1.*1,000,000\.00 VSM/ }).click();
  await expect(graph.getByText("Genesis")).toBeVisible();
  await graph.getByRole("button", { name: "Back" }).click();
  await expect(focus).toContainText("999,997.00 VSM");
});

test("lists read one page at a time", async ({ page, node }) => {
  await Promise.all(Array.from({ length: 25 }, (_, index) => node.customer(`Customer ${index}`, `${index + 1}`)));
  await page.goto("/#/wallets");
  await expect(page.getByRole("row")).toHaveCount(1 + 15);
  await page.getByRole("button", { name: "Next" }).click();
  await expect(page.getByRole("row")).toHaveCount(1 + 11);
  await expect(page.getByRole("button", { name: "Next" })).toBeDisabled();

  await page.goto("/#/tokens/JPY");
  const holders = panel(page, "Holders");
  await expect(holders.getByRole("row").nth(1)).toContainText(/Customer 24.*25 JPY7.69%/);
  await holders.getByRole("button", { name: "Next" }).click();
  await expect(holders.getByRole("row").nth(1)).toContainText(/Customer 14.*15 JPY/);

  const payroll = node.operator.transaction();
  for (let leg = 0; leg < 25; leg++) payroll.issue({ to: node.operator.wallet, amount: "1", token: "JPY" });
  await page.goto(`/#/transactions/${(await payroll.submit()).id}`);
  const postings = panel(page, "Postings");
  await expect(postings.getByRole("row")).toHaveCount(1 + 20);
  await postings.getByRole("button", { name: "Next" }).click();
  await expect(postings.getByRole("row")).toHaveCount(1 + 5);

  const batch = Array.from({ length: 45 }, () =>
    node.operator.issue({ to: node.operator.wallet, amount: "1", token: "JPY" }),
  );
  const receipts = await Promise.all(batch);
  const count = (height: number) => receipts.filter((it) => it.height === height).length;
  const [height] = receipts.map((it) => it.height).sort((a, b) => count(b) - count(a));
  await page.goto(`/#/blocks/${height}`);
  for (let left = count(height!); left > 0; left -= 20) {
    await expect(panel(page, "Transactions").getByRole("row")).toHaveCount(1 + Math.min(left, 20));
    if (left > 20) await page.getByRole("button", { name: "Next" }).click();
    await settled(page);
  }
});

test("hostile references and names are shown as text", async ({ page, node }) => {
  const markup = `<img src=//evil.example onerror=alert(1)>`;
  const mallory = await node.customer(`${markup}\u202eoknab`);
  const reference = `<script>alert(1)</script>\u202e001\u2066{{x}}$t(yes)`;
  const to = node.operator.wallet;
  const { id } = await mallory.pay({ to, amount: "9", token: "JPY", reference });
  const shown = "<script>alert(1)</script>‹U+202E›001‹U+2066›{{x}}$t(yes)";
  const routes = [
    "",
    `transactions/${id}`,
    `wallets/${mallory.wallet}`,
    `search?${new URLSearchParams({ q: reference })}`,
  ];
  for (const route of routes) {
    await page.goto(`/#/${route}`);
    await settled(page);
    await expect(page.getByRole("main")).toContainText(shown);
    await expect(page.getByRole("main")).toContainText(`${markup}‹U+202E›oknab`);
    expect(await page.getByRole("main").textContent()).not.toMatch(/[\u202e\u2066]/);
    await expect(page.locator("main img, main script")).toHaveCount(0);
  }
  // A reference that looks like an id must not borrow that account's name or link.
  const { holdId } = await mallory.hold({
    to,
    amount: "1",
    token: "JPY",
    reference: node.operator.user,
    expiresAt: Date.now() + 60_000,
  });
  await page.goto(`/#/records/pending_payments/${holdId}`);
  await expect(panel(page, "Record")).toContainText(node.operator.user);
  await expect(panel(page, "Record").locator(`a[href*="${node.operator.user}"]`)).toHaveCount(0);
});

test("the keyboard alone reaches a proof", async ({ page, node }) => {
  await node.customer("Aiko");
  await page.goto("/");
  await settled(page);
  await page.keyboard.press("Tab");
  await expect(page.getByRole("button", { name: "Skip to content" })).toBeFocused();
  await page.keyboard.press("/");
  await page.keyboard.type("2\n");
  await expect(heading(page)).toHaveText("Block 2");
  await expect(page.getByRole("main")).toBeFocused();
  const mark = page.getByRole("button", { name: "Verified" });
  await expect(mark).toBeVisible();
  await page.keyboard.press("Tab");
  await page.keyboard.press("Tab");
  await expect(mark).toBeFocused();
  await page.keyboard.press("Enter");
  await expect(page.getByRole("dialog")).toContainText("node-1 (1/1)");
  await expectAccessible(page);
  await page.keyboard.press("Escape");
  await expect(mark).toBeFocused();
});

test.describe("with the sample economy", () => {
  test.use({ flags: ["--sample"] });
  test.slow();

  for (const language of ["English", "日本語"]) {
    test(`every page is accessible and fits a phone, in ${language}`, async ({ page, node }) => {
      const [wallet] = (await node.kanjo.get({ parse: (json: any) => json.holders }, "tokens/EJPY/holders")) as [
        { wallet: string },
      ];
      let payment;
      await expect(async () => {
        const { entries } = await node.kanjo.statement(wallet.wallet, { token: "EJPY" });
        payment = entries.findLast((it) => it.kind === "payment" && it.reference)!;
        expect(payment).toBeDefined();
      }).toPass();
      const { transaction_id, height, reference } = payment!;
      await page.goto("/#/verify");
      await page.getByRole("button", { name: "Settings" }).click();
      await expectAccessible(page);
      await page.getByRole("menuitem", { name: language }).click();
      const code = language === "English" ? "en" : "ja";
      await expect(page.locator("html")).toHaveAttribute("lang", code);
      const routes = {
        blocks: "blocks",
        block: `blocks/${height}`,
        transaction: `transactions/${transaction_id}`,
        wallets: "wallets",
        wallet: `wallets/${wallet.wallet}`,
        users: "users",
        user: `users/${(await node.kanjo.wallet(wallet.wallet)).owner}`,
        tokens: "tokens",
        token: "tokens/EJPY",
        search: `search?${new URLSearchParams({ q: reference })}`,
        verify: "verify",
        overview: "",
      };
      for (const [name, route] of Object.entries(routes)) {
        await page.goto(`/#/${route}`);
        await inspect(page, `explorer-${name}-${code}`);
        await expect(page.getByRole("main").getByRole("alert")).toHaveCount(0);
      }
    });
  }
});
