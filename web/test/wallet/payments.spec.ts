import { walletId } from "@kanjo/sdk";
import { type DevNode, expect, expectAccessible, inspect, tamper } from "../support";
import { createBanks, TERMS } from "../support/banks";
import { test } from "./phone";

const yen = async (node: DevNode, wallet: string) => `${(await node.kanjo.balance(wallet, "JPY")).balance}`;

test("a stranger signs up on a secured node, pays, and signs in again with empty storage @smoke", async ({
  node,
  newPhone,
}) => {
  await node.cli("api-key", "create", "closed", "--data", node.data, "--scope", "monitor");
  expect((await fetch(`${node.url}/v1/status`)).status).toBe(401);
  const [alice, shop] = [await (await newPhone()).signUp(), await node.customer("Shop", "0")];
  await alice.pay(shop.wallet, "1200");
  await expect(alice.page.locator("[data-proof=verified]")).toBeVisible();
  expect(await yen(node, shop.wallet)).toBe("1200");

  expect(await alice.page.evaluate(() => JSON.stringify([localStorage, sessionStorage]))).not.toContain("kanjo_ps_");
  await alice.page.evaluate(() => localStorage.clear());
  await alice.page.reload();
  await alice.press("Sign in with a passkey");
  await alice.expectBalance("8,800 JPY");
  await expect(alice.page.locator("[data-proof=verified]")).toBeVisible();
  await expectAccessible(alice.page);
});

test("a request travels by QR code, and the payer sees amount, fee and payee", async ({ node, newPhone }) => {
  test.slow();
  const [alice, bob] = [await newPhone(), await (await newPhone()).signUp()];
  await alice.page.goto("/#/wallet");
  await alice.see("Create an account");
  await alice.inspect("entrance");
  await alice.signUp();
  const fee = { flat_minor: 10n, basis_points: 100, receiver: node.operator.wallet };
  await node.operator.createToken({ symbol: "GBP", name: "Pound", decimals: 2, policy: { fee } });
  for (const { wallet } of [alice, bob]) await node.operator.issue({ to: wallet, amount: "50", token: "GBP" });

  await bob.open("/request");
  await bob.inspect("request");
  await bob.request("12.5", "<b>Lunch</b>\u202e", "GBP");
  await bob.inspect("signed-request");
  await alice.open("/pay");
  await alice.scan(bob);
  await alice.see("This wallet has no registered name");
  await alice.inspect("details");
  await alice.press("Review");
  await expect(alice.page.locator(".figure")).toHaveText("12.50 GBP");
  const terms = [bob.wallet, /^Signed by the payee/, "<b>Lunch</b>‹U+202E›", "0.22 GBP", "12.72 GBP"];
  await expect(alice.page.locator("dd")).toHaveText(terms);
  await alice.inspect("confirm");
  await alice.press("Pay with passkey");
  await alice.expectOutcome("Paid");
  await alice.inspect("paid");
  await bob.expectOutcome("This request is paid");
  await bob.inspect("arrived");

  await alice.open("");
  await alice.expectBalance("37.28 GBP");
  await alice.inspect("home");
  await alice.page.getByRole("link", { name: "Passbook" }).click();
  await expect(alice.page.locator(".end > .amount")).toHaveText(["−0.22 GBP", "−12.50 GBP", "+50.00 GBP"]);
  await expect(alice.page.locator("[data-proof=verified]")).toBeVisible();
  await alice.inspect("passbook");
  await alice.press("Previous month");
  await alice.see("Nothing in this month");
  await alice.open("/settings");
  await alice.inspect("settings");
  await alice.page.getByLabel("Language").selectOption("ja");
  await alice.open("");
  await alice.see("残高");
});

test("the wallet and the explorer book a capture but no hold, and show a freeze", async ({ node, newPhone, page }) => {
  test.slow();
  const [alice, shop] = [await (await newPhone()).signUp(), await node.customer("Shop", "0")];
  await node.operator.createToken({ symbol: "GBP", name: "Pound", decimals: 2, policy: { freezable: true } });
  await node.operator.issue({ to: alice.wallet, amount: "500", token: "GBP" });
  const card = await alice.account(node.kanjo);
  const hold = (amount: string) =>
    card.hold({ to: shop.wallet, amount, token: "GBP", expiresAt: Date.now() + 3_600_000 });
  await shop.capture({ hold: (await hold("120")).created[0]!.id, amount: "30" });
  const open = await hold("200");
  await node.cli("freeze", alice.wallet, "--token", "GBP", "--reason", "FRAUD", "--outgoing", "--until", "30d");

  await alice.press("270.00 GBP");
  await expect(alice.page.locator(".balance")).toHaveText(/Available.*270.00.*on hold.*200.00.*Booked.*470.00/);
  await expect(alice.page.getByRole("alert")).toHaveText(/you cannot pay in this currency.*Until/);
  await alice.inspect("frozen");
  await alice.page.getByRole("link", { name: "Passbook" }).click();
  await expect(alice.page.locator(".end:not(.dimmed) > .amount")).toHaveText(["−30.00 GBP", "+500.00 GBP"]);
  await expect(alice.page.locator("dd")).toHaveText(["0.00 GBP", "470.00 GBP", "200.00 GBP", "270.00 GBP"]);
  await alice.inspect("holds");

  const panel = (name: string) => page.getByRole("region", { name, exact: true }).first();
  await page.goto(`/#/wallets/${alice.wallet}`);
  await expect(panel("Balances")).toContainText(/470.00 GBP.*On hold 200.00 GBP.*Available 270.00 GBP/);
  await expect(panel("Freezes of GBP")).toContainText(/Wallet.*Outgoing.*Until/);
  await expect(panel("Statement")).toContainText(/Closing balance.*470.00 GBP.*On hold 200.00/);
  await expect(panel("Statement").getByText("Not booked")).toHaveCount(3);
  await inspect(page, "wallet-with-holds");
  await page.goto("/#/wallets");
  await expect(page.getByRole("row").filter({ hasText: "Frozen" })).toContainText("470.00 GBP");
  await inspect(page, "wallets-with-holds");

  // Money that returns from a hold is not a payment.
  const isProof = (url: string) => /proofs\/wallets\/\w+$/.test(url);
  await alice.open("/request");
  for (let read = 0; read < 2; read++) await alice.page.waitForResponse((it) => isProof(it.url()));
  await shop.release({ hold: open.created[0]!.id });
  await node.operator.issue({ to: alice.wallet, amount: "1", token: "GBP" });
  await expect(alice.page.getByRole("alert")).toContainText("+1.00 GBP");
});

test("the camera reads a request", async ({ newPhone }) => {
  const [alice, bob] = [await (await newPhone()).signUp(), await (await newPhone()).signUp()];
  await bob.open("/request");
  await alice.open("/pay");
  await alice.page.evaluate(
    async (src) => {
      const [image, canvas] = [Object.assign(new Image(), { src }), document.createElement("canvas")];
      await image.decode();
      canvas.width = canvas.height = 480;
      setInterval(() => {
        const context = canvas.getContext("2d")!;
        context.fillStyle = "white";
        context.fillRect(0, 0, 480, 480);
        context.drawImage(image, 40, 40, 400, 400);
      }, 100);
      navigator.mediaDevices.getUserMedia = async () => canvas.captureStream();
    },
    (await bob.page.locator(".qr img").getAttribute("src"))!,
  );
  await alice.press("Scan with the camera");
  await expect(alice.page.locator("dd").first()).toHaveText(bob.wallet);
});

test("hostile requests are refused", async ({ node, newPhone }) => {
  const [alice, to, { chain }] = [await (await newPhone()).signUp(), node.operator.wallet, node.kanjo];
  const link = (query: string, kind = "pay") => `https://evil.example/#/wallet/${kind}?${query}`;
  const good = `chain=${chain}&to=${to}&token=JPY`;
  const malformed = [
    "javascript:alert(1)",
    link(`to=${to}`),
    link(`chain=${chain}&token=JPY`),
    link(`${good}&request=${to}`),
    link(`${good}&to=${alice.wallet}`),
    link(`${good}&amount=-5`),
    link(`${good}&amount=1e3`),
    link(`${good}&from=${to}`),
    link(`${good}&reference=${"x".repeat(65)}`),
    link(`chain=${chain}&to=${to}&amount=5`),
    link(`chain=${chain}&to=${to.slice(0, -1)}`),
    link(`chain=${chain}&user=${alice.user}&key=passkey:${"1".repeat(64)}`, "key"),
  ];
  for (const [index, text] of malformed.entries()) {
    await alice.open(index % 2 ? "/pay" : "/pay/");
    // The previous screen must be gone, with its field and its alert.
    await expect(alice.page.getByRole("alert")).toHaveCount(0);
    await alice.paste(text);
    await expect(alice.page.getByRole("alert"), text).toHaveText(/not the kind of code/);
  }
  await alice.open(`/pay?chain=${"0".repeat(64)}&to=${to}`);
  await alice.see("This code is for another ledger.");
  await alice.open(`/pay?${good}&amount=0.5`);
  await alice.press("Review");
  await alice.see(/no more decimals than the currency has/);
  await alice.open(`/key?chain=${chain}&user=${alice.user}&key=passkey:${"1".repeat(64)}`);
  await alice.see(/it does nothing here/);

  await alice.prepare(walletId(chain, alice.user, 7), "1");
  await alice.press("Pay with passkey");
  await alice.see("The payee's wallet does not exist.");

  await alice.prepare(to, "10001");
  await alice.press("Pay with passkey");
  await alice.expectOutcome("Not paid");
  await alice.see("Your balance does not cover the amount and the fee.");
});

test("nothing is paid without user verification", async ({ node, newPhone }) => {
  const alice = await (await newPhone()).signUp();
  await alice.prepare(node.operator.wallet, "5");
  await alice.setUserVerified(false);
  await alice.press("Pay with passkey");
  await alice.see(/The passkey was not used/);
  await alice.setUserVerified(true);
  await alice.skipVerification();
  await alice.press("Pay with passkey");
  await alice.see(/did not verify you/);
  expect(await yen(node, alice.wallet)).toBe("10000");
});

test("a payment whose answer is lost is made once, across a reload and a restart", async ({ node, newPhone }) => {
  const alice = await (await newPhone()).signUp();
  const sent = new Set<string>();
  alice.page.on("request", (it) => it.method() === "POST" && sent.add(it.postDataBuffer()!.toString("hex")));
  await alice.page.route("**/v1/transactions", (route) =>
    route
      .fetch()
      .then(() => route.abort())
      .catch(() => {}),
  );
  await alice.prepare(node.operator.wallet, "700");
  await alice.press("Pay with passkey");
  await alice.expectOutcome(/not known yet/);
  await alice.inspect("unknown");
  await alice.page.reload();
  await alice.press("Unlock");
  await alice.open("/pay");
  await alice.expectOutcome(/Sending|not known yet/);

  await node.stop("SIGKILL");
  await alice.see(/Reconnecting/);
  await alice.page.unroute("**/v1/transactions");
  await node.start();
  await alice.expectOutcome("Paid");
  expect([sent.size, await yen(node, alice.wallet)]).toEqual([1, "9300"]);
});

test("a tampered balance, passbook or outcome is flagged and not shown", async ({ node, newPhone }) => {
  const alice = await (await newPhone()).signUp();
  const failed = alice.page.locator("[data-proof=failed]");
  await alice.pay(node.operator.wallet, "1");
  await alice.prepare(node.operator.wallet, "20000");
  await tamper(alice.page, /proofs\/transactions/, ({ proof }) => (proof.receipt.receipt.result = "ok"));
  await alice.press("Pay with passkey");
  await alice.expectOutcome(/The node's answer is false/);

  await tamper(alice.page, /statement/, ({ proof }) => proof.versions.shift());
  await alice.open("/passbook/2");
  await expect(failed).toBeVisible();
  await expect(alice.page.locator(".row")).toHaveCount(0);

  await alice.page.unrouteAll({ behavior: "ignoreErrors" });
  await tamper(alice.page, /proofs\/wallets\/\w+$/, ({ proof }) => (proof.states[1].record.balance_minor = "999999"));
  await alice.open("");
  await expect(alice.page.locator(".balance")).toHaveCount(0);
  await expect(failed).toBeVisible();
  await alice.see(/It may have been tampered with/);
  await alice.inspect("tampered");
});

test("the wallet is installable, starts offline, and caches no answer of the API", async ({ node, newPhone }) => {
  const { page } = await (await newPhone({ serviceWorkers: "allow" })).signUp();
  await page.evaluate(() => navigator.serviceWorker.ready.then(() => {}));
  await page.reload();
  await page.getByRole("button", { name: "Unlock" }).click();
  await expect(page.locator("[data-proof=verified]")).toBeVisible();
  const devtools = await page.context().newCDPSession(page);
  const { installabilityErrors } = await devtools.send("Page.getInstallabilityErrors");
  expect(installabilityErrors.filter(({ errorId }) => errorId !== "in-incognito")).toEqual([]);
  const cached = await page.evaluate(async () => {
    const requests = await Promise.all((await caches.keys()).map(async (name) => (await caches.open(name)).keys()));
    return requests.flat().map(({ url }) => new URL(url).pathname);
  });
  expect(cached).toContain("/index.html");
  expect(cached.filter((path) => path.startsWith("/v1"))).toEqual([]);
  await node.stop();
  await page.reload();
  await expect(page.getByText("The node cannot be reached")).toBeVisible();
  await node.start();
  await expect(page.getByRole("button", { name: "Unlock" })).toBeVisible();
});

test("a reversed payment says so in the passbook and in the explorer", async ({ page, node, newPhone }) => {
  const [alice, shop] = [await (await newPhone()).signUp(), await node.customer("Shop", "0")];
  await node.cli(..."token create EUR --name Euro --decimals 2 --issuer operator --reversible 7d".split(" "));
  await node.operator.issue({ to: shop.wallet, amount: "90", token: "EUR" });
  const terms = { amount: "50", token: "EUR", expiresAt: Date.now() + 3_600_000, externalId: "order-4" };
  const hold = (await shop.hold({ ...terms, to: alice.wallet, agent: shop.user })).created[0]!.id;
  const { id } = await shop.capture({ hold, amount: "30" });
  await node.cli("reverse", id, "--token", "EUR", "--reason", "FRAUD", "--as", "operator");

  await alice.open("/passbook/3");
  await alice.see("Reversed, says the node");
  await alice.inspect("reversed");
  for (const [name, route] of Object.entries({
    payment: `transactions/${id}`,
    hold: `records/pending_payments/${hold}`,
  })) {
    await page.goto(`/#/${route}`);
    const panel = page.getByRole("region", { name: "Status and timeline" });
    await expect(panel).toContainText(/Reversed.*order-4.*Held.*50\.00.*Captured.*30\.00.*Reversed.*30\.00/);
    await inspect(page, `reversed-${name}`);
  }
});

test("the passbook shows a payment from another bank with a proven receipt, and value dates", async ({
  node,
  newPhone,
}) => {
  const [{ kanjo, operator }, bank] = [node, await createBanks(node)];
  const [alice, shop] = [await (await newPhone()).signUp(), await node.customer("Shop", "0")];
  await operator.setInterbankTerms({ token: "AJPY", other: "BJPY", ...TERMS });
  await operator.openBooks({ token: "AJPY", timeZone: "Asia/Tokyo", defaultCategory: "liabilities" });
  await operator
    .transaction()
    .valueDate("2024-02-29")
    .issue({ to: alice.wallet, amount: "50", token: "AJPY" })
    .submit();
  await bank.issue({ to: shop.wallet, amount: "700", token: "BJPY" });
  await shop.pay({ to: alice.wallet, amount: "700", token: "BJPY" });

  await alice.open(`/passbook/${(await kanjo.token("AJPY")).id}`);
  await expect(alice.page.locator(".rows > li")).toHaveText([/Other bank: BJPY.*\+700 AJPY/, /Value date 2024-02-29/]);
  await alice.inspect("interbank");
  await alice.page.getByRole("link", { name: "Received" }).click();
  await alice.see("Payer's currency");
  await alice.see(shop.wallet);
  await expect(alice.page.locator("[data-proof=verified]")).toBeVisible();
});
