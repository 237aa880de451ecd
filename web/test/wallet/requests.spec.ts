/** Payee names, signed requests, repeated payments and receipts. */

import { type DevNode, expect, inspect } from "../support";
import { type Phone, test } from "./phone";

const ANYWAY = "I have read the warning and want to pay";

const yen = async (node: DevNode, wallet: string) => `${(await node.kanjo.balance(wallet, "JPY")).balance}`;
const linkOf = (node: DevNode, fields: Record<string, string>) =>
  `${node.url}/#/wallet/pay?${new URLSearchParams({ chain: node.kanjo.chain, ...fields })}`;
const payButton = (phone: Phone) => phone.page.getByRole("button", { name: "Pay with passkey" });

async function shopOf(node: DevNode, name: string) {
  const shop = await node.customer("a label that no payer sees", "0");
  await node.operator.attestPayeeName({ user: shop.user, name });
  return shop;
}

test("two payers race for a request, and its payee is paid once @smoke", async ({ node, newPhone }) => {
  const [shop, alice, rival] = [
    await (await newPhone()).signUp(),
    await (await newPhone()).signUp(),
    await node.customer("Rival"),
  ];
  const link = await shop.request("1200", "invoice 7");
  const request = /request=(\w+)/.exec(link)![1]!;
  await alice.follow(link);
  await alice.press("Review");
  // The rival wins after Alice's last check, while her signed payment is on its way.
  await alice.page.route("**/v1/transactions", (route) => rival.payRequest({ request }).then(() => route.continue()), {
    times: 1,
  });
  await alice.press("Pay with passkey");
  await alice.expectOutcome("Not paid");
  await alice.see("This request has already been paid");
  await shop.expectOutcome("This request is paid");
  await expect(shop.page.locator("dd").first()).toHaveText(rival.wallet);
  expect([await yen(node, shop.wallet), await yen(node, alice.wallet)]).toEqual(["11200", "10000"]);
});

test("the registered name is shown, and a code that names another or was paid needs consent @smoke", async ({
  node,
  newPhone,
}) => {
  const [alice, shop] = [await (await newPhone()).signUp(), await shopOf(node, "Café Sakura")];
  const [alerts, terms] = [
    alice.page.getByRole("alert"),
    { to: shop.wallet, token: "JPY", amount: "480", reference: "Table 4" },
  ];
  await alice.follow(linkOf(node, { ...terms, name: " ＣＡＦＥ\u0301\u3000 sakura" }));
  await alice.press("Review");
  await expect(alice.page.locator("dd")).toContainText([/^Café Sakura Registered name/, "Not signed"]);
  await expect(payButton(alice)).toBeEnabled();
  await expect(alerts).toHaveCount(0);
  await alice.press("Pay with passkey");
  await alice.expectOutcome("Paid");

  // The first letter is Cyrillic.
  await alice.follow(linkOf(node, { ...terms, name: "\u0421afé Sakura" }));
  await alice.press("Review");
  await expect(alerts).toContainText(["The code names someone else", "You have paid this before"]);
  await expect(payButton(alice)).toBeDisabled();
  await alice.page.getByLabel(ANYWAY).check();
  await alice.press("Pay with passkey");
  await alice.expectOutcome("Paid");
  expect(await yen(node, shop.wallet)).toBe("960");
});

test("the wallet says why it has no name, and never shows the link's instead", async ({ node, newPhone }) => {
  const [alice, shop] = [await (await newPhone()).signUp(), await shopOf(node, "Mallory Trading")];
  const stranger = await node.customer("Tokyo Gas", "0");
  const name = "<i>Tokyo Gas</i>\u202e";
  async function expectWarning(to: string, warning: string) {
    await alice.follow(linkOf(node, { to, token: "JPY", amount: "9000", name }));
    await alice.press("Review");
    await expect(payButton(alice)).toBeVisible();
    await expect(alice.page.getByRole("alert")).toHaveText(
      new RegExp(`^${warning}.*not verified: <i>Tokyo Gas</i>‹U.202E›$`),
    );
    await expect(alice.page.locator("dl")).not.toContainText("Tokyo Gas");
  }
  await expectWarning(shop.wallet, "The code names someone else");
  await expect(payButton(alice)).toBeDisabled();
  await alice.inspect("other-name");
  await expectWarning(stranger.wallet, "This wallet has no registered name");
  const unpublished = { user: stranger.user, name: "payee_name", commitment: "1".repeat(64) };
  await node.operator
    .transaction()
    .add({ type: "set_attribute", ...unpublished })
    .submit();
  await expectWarning(stranger.wallet, "The registered name is not available now");
  await alice.page.route(/payee-name/, (route) => route.fulfill({ status: 404, json: {} }));
  await expectWarning(shop.wallet, "The name could not be checked");
});

test("a request that was changed or has ended is refused before the passkey is asked", async ({ node, newPhone }) => {
  test.slow();
  const [alice, shop, other] = [
    await (await newPhone()).signUp(),
    await (await newPhone()).signUp(),
    await node.customer("Other"),
  ];
  const [link, signatures] = [await shop.request("500", "invoice 8"), await alice.signatures()];
  const changes = { [shop.wallet]: other.wallet, "amount=500": "amount=50", "=JPY": "=VSM", "invoice+8": "invoice+9" };
  for (const [part, changed] of Object.entries(changes)) {
    await alice.follow(link.replace(part, changed));
    await expect(alice.page.getByRole("alert"), changed).toHaveText(/differs from the request that the payee signed/);
  }
  await alice.inspect("changed-request");

  await alice.follow(link);
  await alice.press("Review");
  await expect(payButton(alice)).toBeVisible();
  await shop.press("Cancel this request");
  await shop.expectOutcome("Cancelled");
  await shop.inspect("cancelled");
  await alice.press("Pay with passkey");
  await alice.see("This request has been cancelled.");

  const paid = /request=(\w+)/.exec(await shop.request("600", "invoice 9"))![1]!;
  await other.payRequest({ request: paid });
  await alice.follow(paid);
  await alice.see("This request has already been paid.");

  const { requestId } = await (
    await shop.account(node.kanjo)
  ).requestPayment({ amount: "7", token: "JPY", expiresAt: Date.now() + 8000 });
  await shop.open(`/request/${requestId}`);
  await shop.expectOutcome("Expired");
  await alice.follow(requestId);
  await alice.see("This request has expired.");
  expect(await alice.signatures()).toBe(signatures);

  await alice.open(`/request/${requestId}`);
  await alice.see("This code is for another account.");
  await shop.open("/request");
  await expect(shop.page.getByRole("group", { name: "Your requests" }).getByRole("link")).toHaveText([
    /7 JPY.*Expired/,
    /600 JPY.*Paid/,
    /500 JPY.*Cancelled/,
  ]);
  await shop.page.getByLabel("Amount").fill("800");
  await shop.inspect("requests");
});

test("a payment from another device is noticed until the last moment, and recent payees are offered", async ({
  node,
  newPhone,
}) => {
  const [alice, shop, stranger] = [
    await (await newPhone()).signUp(),
    await shopOf(node, "株式会社さくら珈琲"),
    await node.customer("Stranger"),
  ];
  const terms = { to: shop.wallet, token: "JPY", amount: "480", reference: "INV 1" };
  const tablet = await alice.account(node.kanjo);
  for (const near of [{ amount: "481" }, { reference: "INV 2" }, { to: node.operator.wallet }])
    await tablet.pay({ ...terms, ...near });
  await stranger.pay({ ...terms, to: alice.wallet });
  await alice.follow(linkOf(node, terms));
  await alice.press("Review");
  await expect(payButton(alice)).toBeEnabled();
  await alice.inspect("named");
  await tablet.pay({ ...terms, reference: "inv 1 " });
  await alice.press("Pay with passkey");
  await alice.see("You have paid this before");
  await expect(payButton(alice)).toBeDisabled();
  await alice.inspect("duplicate");

  await alice.open("");
  await alice.open("/pay/");
  const recent = alice.page.getByRole("group", { name: "Recent payees" }).getByRole("button");
  await expect(recent).toContainText(["さくら珈琲", node.operator.wallet.slice(0, 8)]);
  await expect(recent).toHaveCount(2);
  await alice.inspect("scan");
  await recent.first().click();
  await alice.page.route(/v1\/payments\?/, (route) => route.fulfill({ status: 404, json: {} }));
  await alice.page.getByLabel("Amount").fill("480");
  await alice.press("Review");
  await alice.see("Earlier payments could not be checked");
  expect(await yen(node, shop.wallet)).toBe("1441");
});

test("the passbook, the receipts and the explorer show splits, partial captures and refunds", async ({
  node,
  newPhone,
  page,
}) => {
  test.slow();
  const [alice, hotel, guide] = [
    await (await newPhone()).signUp(),
    await shopOf(node, "Hotel Fuji"),
    await shopOf(node, "Kyoto Tours"),
  ];
  const fee = { flat_minor: 0n, basis_points: 100, receiver: node.operator.wallet };
  await node.operator.createToken({ symbol: "GBP", name: "Pound", decimals: 2, policy: { fee } });
  await node.operator.issue({ to: alice.wallet, amount: "500", token: "GBP" });
  const [card, token, expiresAt] = [await alice.account(node.kanjo), "GBP", Date.now() + 3_600_000];
  const parts = [
    { to: guide.wallet, share: [1, 4] },
    { to: hotel.wallet, remainder: true },
  ] as const;
  const split = await card.split({ amount: "40", token, parts, reference: "Tour", externalId: "order-9" });
  const part = (await node.kanjo.payments({ wallet: guide.wallet }).next()).value!.id;
  await guide.refund({ payment: part, amount: "4" });
  const { holdId } = await card.hold({
    to: hotel.wallet,
    amount: "120",
    tolerance: "10",
    token,
    expiresAt,
    reference: "Room 12",
  });
  const capture = await hotel.capture({ hold: holdId, amount: "30", keepRest: true });

  await alice.open("/passbook/3");
  const row = (text: RegExp) => alice.page.locator(".row").filter({ hasText: text });
  await expect(row(/Put on hold/)).toHaveText(/Hotel Fuji.*Still on hold: 90.00 GBP.*Not booked/);
  await expect(row(/Hold paid/)).toHaveText(/Hotel Fuji.*−30.00 GBP/);
  await expect(row(/Split payment Kyoto/)).toHaveText(/Partly refunded.*−10.00 GBP/);
  await expect(row(/Split payment Hotel/)).not.toContainText("refunded");
  await expect(alice.page.locator("dd")).toHaveText(["0.00 GBP", "433.30 GBP", "90.90 GBP", "342.40 GBP"]);
  await alice.inspect("names");
  await row(/Split payment Kyoto/).click();
  await expect(alice.page.locator("[data-proof=verified]")).toBeVisible();
  await expect(alice.page.locator(".figure")).toHaveText("10.00 GBP");
  await expect(alice.page.locator("dd")).toContainText([
    "Partly refunded",
    alice.wallet,
    "Kyoto Tours",
    "0.10 GBP",
    "10.10 GBP",
    "4.00 GBP",
    "Tour",
    part,
  ]);
  await expect(alice.page.locator("tbody tr")).toHaveText([/Paid.*10.00/, /Refunded.*4.00/]);
  await alice.inspect("receipt");
  await alice.page.emulateMedia({ media: "print" });
  await expect(alice.page.getByRole("navigation")).toBeHidden();
  await alice.page.emulateMedia({ media: null });
  await alice.page.goBack();
  await row(/^Refund/).click();
  await expect(alice.page.locator(".figure")).toHaveText("4.00 GBP");
  await expect(alice.page.locator("[data-proof=verified]")).toBeVisible();
  await alice.page.goBack();
  await row(/Put on hold/).click();
  await expect(alice.page.locator("dl")).toHaveText(
    /120.00.*Captured .booked.30.00.*not booked.90.00.*exceeded by10.00/,
  );
  await alice.inspect("hold");

  const { requestId } = await hotel.requestPayment({ amount: "5", token, expiresAt, reference: "Minibar" });
  const paid = await card.payRequest({ request: requestId });
  const pages = {
    split: [split.id, /Split payment.*40.00 GBP.*1\/4.*Remainder/],
    capture: [capture.id, /Capture hold.*30.00 GBP.*Keep the rest on hold/],
    hold: [holdId, /Amount120.00 GBPCaptured30.00 GBPOn hold90.00 GBPTolerance10.00 GBP/],
    request: [requestId, /Payment request.*5.00 GBP.*Minibar.*Paid/],
    "paid-request": [paid.id, /Pay request.*5.00 GBP/],
  } as const;
  for (const [name, [id, text]] of Object.entries(pages)) {
    await page.goto(`/#/search?q=${id}`);
    await expect(page.getByRole("main")).toContainText(text);
    await expect(page.locator("[data-proof=verified]").first()).toBeVisible();
    await inspect(page, `explorer-${name}`);
  }
});

test("a refunded request is not listed as paid, and a stranger's payments hide no recent payee", async ({
  node,
  newPhone,
}) => {
  const [alice, shop, stranger] = [
    await (await newPhone()).signUp(),
    await shopOf(node, "Cafe Ume"),
    await node.customer("Stranger"),
  ];
  await alice.follow(linkOf(node, { to: shop.wallet, token: "JPY", amount: "480" }));
  await alice.press("Review");
  await alice.press("Pay with passkey");
  await alice.expectOutcome("Paid");
  await Promise.all(Array.from({ length: 130 }, () => stranger.pay({ to: alice.wallet, amount: "1", token: "JPY" })));
  await alice.open("");
  await alice.open("/pay/");
  await expect(alice.page.getByRole("group", { name: "Recent payees" }).getByRole("button")).toHaveText([/Cafe Ume/]);

  const account = await alice.account(node.kanjo);
  const { requestId } = await account.requestPayment({ amount: "70", token: "JPY", expiresAt: Date.now() + 3_600_000 });
  const { id } = await stranger.payRequest({ request: requestId });
  await alice.open("/request");
  const requests = alice.page.getByRole("group", { name: "Your requests" }).getByRole("link");
  await expect(requests).toHaveText([/70 JPY.*Paid/]);
  await account.refund({ payment: id });
  await expect(requests).toHaveText([/70 JPY.*Refunded/]);
});
