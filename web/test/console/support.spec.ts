import { Key } from "@kanjo/sdk";
import type { Page } from "@playwright/test";
import { type DevNode, expect, inspect, tamper, test } from "../support";
import { button, switchToJapanese } from "./helpers";
import { decide, propose, setUp, unlock } from "./officers";

const token = "GBP";

const rows = (page: Page, name = "Payments and holds") => page.getByRole("table", { name }).locator("tbody tr");
const booked = async (node: DevNode, wallet: string) => `${(await node.kanjo.balance(wallet, token)).booked}`;

async function find(page: Page, text: string) {
  await page.goto("/#/console");
  await page.getByLabel("Customer or order").fill(text);
  await button(page, "Search").click();
}

async function review(page: Page) {
  await page.getByLabel("Reason code").fill("complaint");
  await button(page, "Review").click();
}

/** Has the maker propose what is under review, and the checker approve it. */
async function execute(page: Page, { maker, checker }: Awaited<ReturnType<typeof setUp>>) {
  await unlock(page, maker);
  await propose(page);
  await button(page, /^Lock key/).click();
  await unlock(page, checker);
  await decide(page, "Sign and approve", "Executed");
  await button(page, /^Lock key/).click();
}

test("support finds an order, and only its payee can sign the refund @smoke", async ({ page, node }) => {
  const { maker: shop, checker, alice } = await setUp(node);
  const { id } = await alice.pay({ to: shop.account.wallet, amount: "50", token, externalId: "order-1" });
  await find(page, "order-1");
  await rows(page).getByRole("link", { name: "Payment" }).click();
  await page.getByLabel("Amount (optional)").fill("50.01");
  await button(page, "Review refund").click();
  await expect(page.getByRole("alert")).toHaveText("The amount is more than is left of the payment.");
  await page.getByLabel("Amount (optional)").fill("20");
  await button(page, "Review refund").click();
  const signed = page.getByRole("region", { name: "What is to be signed" }).locator("dd");
  await expect(signed).toHaveText([
    "Refund",
    "20.00 GBP",
    `Mika${shop.account.wallet}`,
    `Alice${alice.wallet}`,
    `${id}-0`,
  ]);
  await unlock(page, checker);
  await expect(page.getByText("Only the payee's key can sign a refund")).toBeVisible();
  await button(page, /^Lock key/).click();
  await unlock(page, shop);
  await button(page, "Sign and refund").click();
  await expect(rows(page, "Timeline")).toHaveText([/Paid.*50.00/, /Refunded.*20.00/]);
  await button(page, "Review refund").click();
  await expect(signed.nth(1)).toHaveText("30.00 GBP");
  await button(page, "Sign and refund").click();
  await expect(rows(page, "Timeline")).toHaveCount(3);
  await expect(button(page, "Review refund")).toBeHidden();
  expect(await booked(node, shop.account.wallet)).toBe("0.00");
});

test("support finds a customer, filters its payments and holds, and freezes and unfreezes it", async ({
  page,
  node,
}) => {
  test.slow();
  const officers = await setUp(node);
  const { alice: shop, mallory } = officers;
  const carol = await node.operator.createUser({
    key: Key.generate(),
    externalId: "cust-7",
    metadata: { name: "Carol" },
  });
  await node.operator.attestPayeeName({ user: carol.user, name: "Carol Suzuki" });
  const { walletId: savings } = await carol.createWallet({ number: 1, externalId: "savings" });
  await node.operator.issue({ to: carol.wallet, amount: "500", token });
  const terms = { to: shop.wallet, token };
  await shop.refund({ payment: (await carol.pay({ ...terms, amount: "10", externalId: "order-1" })).id });
  await carol.pay({ ...terms, amount: "25", externalId: "order-2", reference: "Books" });
  await carol.pay({ ...terms, amount: "900", externalId: "order-3" }).catch(() => {});
  const { holdId } = await carol.hold({
    ...terms,
    amount: "120",
    expiresAt: Date.now() + 3_600_000,
    externalId: "stay-1",
  });
  await shop.capture({ hold: holdId, amount: "30", keepRest: true });
  await mallory.pay({ ...terms, amount: "1", externalId: "order-2" });

  await find(page, "order-2");
  await expect(page.getByText("Several users have used this order number")).toBeVisible();
  const searches = {
    [`order-2 ${carol.user}`]: [/Paid25.00/],
    "order-3": [/Failed900.00/],
    "stay-1": [/Held120.00.*On hold 90.00/, /Capture.*30.00/],
  };
  for (const [text, found] of Object.entries(searches)) {
    await find(page, text);
    await expect(rows(page)).toHaveText(found);
  }
  await inspect(page, "support-search");
  await rows(page).getByRole("link", { name: "Hold" }).click();
  await expect(rows(page, "Timeline")).toHaveText([/Held.*120.00/, /Captured.*30.00/]);
  await inspect(page, "support-hold");
  await find(page, savings);
  await expect(page.getByText("Nothing matches these filters")).toBeVisible();
  await find(page, "cust-7");
  await rows(page, "Customers").getByRole("link", { name: "Carol" }).click();
  await expect(page.getByText("Carol Suzuki")).toBeVisible();
  const balance = rows(page, "Wallets").filter({ hasText: token });
  await expect(balance).toContainText("445.00 GBP90.00 GBP355.00 GBP");

  const form = page.getByRole("form", { name: "Filters" });
  async function filter(fields: Record<string, string>, expected: RegExp[]) {
    for (const [name, value] of Object.entries(fields)) {
      const field = form.locator(`[name=${name}]`);
      await (["wallet", "list", "status", "token"].includes(name) ? field.selectOption(value) : field.fill(value));
    }
    const before = page.url();
    await button(page, "Filter").click();
    await expect(page).not.toHaveURL(before);
    if (expected.length === 0) await expect(page.getByText("Nothing matches these filters")).toBeVisible();
    await expect(rows(page)).toHaveText(expected);
  }
  const day = (offset: number) =>
    new Date(Date.now() + offset * 86_400_000).toLocaleDateString("sv", { timeZone: "Asia/Tokyo" });
  await filter({ wallet: carol.wallet, since: day(-1), until: day(0) }, [/30.00/, /25.00/, /10.00/]);
  await filter({ since: "", until: day(-2) }, []);
  await filter({ until: "", status: "Refunded" }, [/10.00/]);
  await filter({ status: "Failed" }, [/900.00/]);
  await filter({ status: "Any", token, min: "10.01", max: "29" }, [/25.00/]);
  await filter({ token: "Any", order: "order-1" }, [/10.00/]);
  await filter({ order: "", list: "Holds" }, [/120.00/]);

  await balance.getByRole("link", { name: "Freeze", exact: true }).click();
  await review(page);
  await execute(page, officers);
  await expect(carol.pay({ ...terms, amount: "1" })).rejects.toMatchObject({ code: "source_frozen" });
  await find(page, carol.wallet);
  await expect(balance).toContainText(/Frozen.*Paying and receiving/);
  await inspect(page, "support-customer");
  await balance.getByRole("link", { name: "Unfreeze" }).click();
  await review(page);
  await execute(page, officers);
  await carol.pay({ ...terms, amount: "1" });
  await find(page, carol.wallet);
  await switchToJapanese(page);
  await inspect(page, "support-customer-ja");
});

test("support reverses one part of a split, a capture and the payment of a request", async ({ page, node }) => {
  test.slow();
  const officers = await setUp(node);
  const [{ alice }, seller, courier] = [
    officers,
    await node.customer("Seller", "0"),
    await node.customer("Courier", "0"),
  ];
  const parts = [
    { to: seller.wallet, amount: "70" },
    { to: courier.wallet, remainder: true },
  ] as const;
  await alice.split({ amount: "100", token, parts, externalId: "order-5" });
  async function draft(text: string, payee: string) {
    await find(page, text);
    await rows(page).filter({ hasText: payee }).last().getByRole("link").first().click();
    await page.getByRole("link", { name: "Propose a reversal" }).click();
    await expect(page.getByLabel("Reason code")).toBeVisible();
  }
  await draft("order-5", "Courier");
  await tamper(page, /reversal-evidence/, (json) => (json.states[0].postings[0].posting.amount_minor = "1"));
  await review(page);
  await expect(page.getByRole("alert")).toContainText("not those of their state");
  await page.unrouteAll();
  await review(page);
  await expect(page.getByRole("region", { name: "What is to be signed" })).toContainText(
    /30.00 GBPTake fromCourier.*Split payment/,
  );
  await inspect(page, "support-reversal");
  await execute(page, officers);
  expect([await booked(node, seller.wallet), await booked(node, courier.wallet)]).toEqual(["70.00", "0.00"]);

  const terms = { amount: "40", token, expiresAt: Date.now() + 3_600_000 };
  const capture = await courier.capture({ hold: (await alice.hold({ ...terms, to: courier.wallet })).holdId });
  await draft(capture.id, "Courier");
  await page.getByLabel("Amount").fill("15");
  await review(page);
  await execute(page, officers);
  expect(await booked(node, courier.wallet)).toBe("25.00");

  const { requestId: request } = await seller.requestPayment(terms);
  await alice.payRequest({ request });
  await draft(request, "Seller");
  await review(page);
  await expect(page.getByText("Transaction to undo")).toBeVisible();
  await expect(page.getByText("Payment of request")).toBeVisible();
  await execute(page, officers);
  expect(await booked(node, seller.wallet)).toBe("70.00");

  await page.goto(`/#/console/support/payments/${capture.id}`);
  await expect(rows(page, "Timeline").last()).toHaveText(/Reversed.*15.00/);
  await inspect(page, "support-payment");
  await button(page, "Review refund").click();
  await switchToJapanese(page);
  await inspect(page, "support-refund-ja");
});

test("support reverses the second of two payments to one wallet", async ({ page, node }) => {
  const officers = await setUp(node);
  const to = (await node.customer("Seller", "0")).wallet;
  const { id } = await officers.alice.split({
    amount: "15",
    token,
    parts: [
      { to, amount: "10" },
      { to, amount: "5" },
    ],
  });
  await page.goto(`/#/console/support/payments/${id}-1`);
  await page.getByRole("link", { name: "Propose a reversal" }).click();
  await expect(page.getByLabel("Reason code")).toBeVisible();
  await page.getByLabel("Amount").fill("6");
  await review(page);
  await expect(page.getByRole("alert")).toContainText("left of");
  await page.getByLabel("Amount").fill("");
  await review(page);
  await expect(page.getByRole("region", { name: "What is to be signed" })).toContainText(`Payment to reverse${id}-1`);
  await execute(page, officers);
  const statuses = [0, 1].map(async (posting) => (await node.kanjo.payment(`${id}-${posting}`)).status);
  expect(await Promise.all(statuses)).toEqual(["paid", "reversed"]);
});

test("support fits a narrow phone, and finds a refund, which cannot be refunded", async ({ page, node }) => {
  const { alice, mallory: shop } = await setUp(node);
  await node.operator.issue({ to: alice.wallet, amount: "125000", token });
  const paid = await alice.pay({ to: shop.wallet, amount: "125000", token, externalId: "order-1" });
  const refund = await shop.refund({ payment: paid.id, amount: "20", externalId: "return-1" });
  await page.setViewportSize({ width: 360, height: 740 });
  const clipped = (name: string) => page.getByRole("group", { name }).evaluate((it) => it.scrollWidth - it.clientWidth);
  await find(page, "order-1");
  await expect(rows(page).first()).toContainText("125,000.00");
  expect(await clipped("Payments and holds")).toBe(0);
  await rows(page).getByRole("link", { name: "Payment" }).click();
  await expect(rows(page, "Timeline")).toHaveText([/125,000.00/, /20.00/]);
  expect(await clipped("Timeline")).toBe(0);

  for (const text of [refund.id, "return-1"]) {
    await find(page, text);
    await rows(page).getByRole("link", { name: "Refund" }).click();
    await expect(page.getByText("Original payment")).toBeVisible();
    await expect(button(page, "Review refund")).toBeHidden();
  }
});
