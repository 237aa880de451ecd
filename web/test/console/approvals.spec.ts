import type { Page } from "@playwright/test";
import { createHash, ECDH, generateKeyPairSync } from "node:crypto";
import { passkeyOf } from "../../../sdk/typescript/src/assertion";
import { expect, inspect, tamper, test } from "../support";
import { button } from "./helpers";
import { decide, propose, setUp, unlock } from "./officers";

async function draft(page: Page, action: string, subject: string, fields: Record<string, string> = {}) {
  await page.goto(`/#/console/approvals/new?action=${action}&subject=${subject}`);
  await page.getByLabel("Token", { exact: true }).selectOption("GBP");
  for (const [label, text] of Object.entries(fields)) await page.getByLabel(label).fill(text);
  await page.getByLabel("Reason code").fill("fraud");
  await page.getByLabel("Case reference").fill("case 8");
  await button(page, "Review").click();
}

test("one officer proposes a freeze and another approves it, and no secret leaves the page @smoke", async ({
  page,
  node,
}) => {
  const { maker, checker, mallory, payBack } = await setUp(node);
  const sent: string[] = [];
  page.on("request", (it) => sent.push(it.url(), `${it.postDataBuffer()}`, `${it.postDataBuffer()?.toString("hex")}`));
  await draft(page, "freeze", mallory.wallet);
  await expect(page.getByText("<b>Mallory</b>")).toBeVisible();
  await unlock(page, maker);
  await propose(page);
  await expect(button(page, "Sign and approve")).toBeHidden();
  await payBack();

  await button(page, /^Lock key/).click();
  await page.getByRole("link", { name: "Approvals" }).click();
  await page.getByRole("table", { name: "Awaiting a decision" }).getByRole("link", { name: "Freeze GBP" }).click();
  await expect(page.locator("[data-proof=verified]")).toBeVisible();
  await unlock(page, checker);
  await decide(page, "Sign and approve", "Executed");
  await expect(payBack()).rejects.toMatchObject({ code: expect.stringContaining("frozen") });
  const stored = await page.evaluate(() => JSON.stringify([localStorage, sessionStorage]));
  for (const { key } of [maker, checker]) expect(stored + sent.join()).not.toContain(key.seed());
});

test("two officers reverse a payment after seeing its proven amounts, and reject another proposal", async ({
  page,
  node,
}) => {
  test.slow();
  const { maker, checker, alice, payment } = await setUp(node, true);
  await page.goto("/#/console/approvals");
  await unlock(page, maker);
  await page.getByRole("link", { name: "New proposal" }).click();
  await expect(button(page, "Review")).toBeEnabled();
  await inspect(page, "console-proposal");
  await page.getByRole("link", { name: "Approvals" }).click();
  await draft(page, "freeze", alice.user);
  await propose(page);
  await draft(page, "reverse", payment.id);
  await inspect(page, "console-review");
  await propose(page);

  await page.reload();
  await expect(page.getByRole("listitem").filter({ hasText: "Alice" })).toContainText("−300.25");
  await button(page, "Unlock signing key").click();
  await page.getByLabel("Key file").setInputFiles(checker.file);
  await button(page, "Use key file").click();
  await expect(page.getByRole("dialog")).toContainText("The passphrase is missing or wrong.");
  await inspect(page, "console-unlock");
  await page.keyboard.press("Escape");
  await unlock(page, checker);
  await inspect(page, "console-action");
  await decide(page, "Sign and approve", "Executed");
  expect(`${(await node.kanjo.balance(alice.wallet, "GBP")).balance}`).toBe("1000.00");

  await page.getByRole("link", { name: "Approvals" }).click();
  await inspect(page, "console-inbox");
  await page.getByRole("table", { name: "Awaiting a decision" }).getByRole("link", { name: "Freeze GBP" }).click();
  await decide(page, "Reject", "Rejected");
  await page.getByRole("link", { name: "Approvals" }).click();
  await expect(page.getByText("No proposal is waiting")).toBeVisible();
});

test("two officers reverse a part of a payment and seize the rest, although it is on hold", async ({ page, node }) => {
  const { maker, checker, alice, mallory, payment } = await setUp(node);
  const accomplice = await node.customer("Eve", "0");
  await mallory.hold({
    to: accomplice.wallet,
    amount: "300.25",
    token: "GBP",
    expiresAt: new Date(Date.now() + 3_600_000),
  });
  async function execute(balance: string) {
    await unlock(page, maker);
    await propose(page);
    await button(page, /^Lock key/).click();
    await unlock(page, checker);
    await decide(page, "Sign and approve", "Executed");
    expect(`${(await node.kanjo.balance(alice.wallet, "GBP")).balance}`).toBe(balance);
    await button(page, /^Lock key/).click();
  }
  await draft(page, "reverse", payment.id, { Amount: "100.001" });
  await expect(page.getByText("no more decimal places than the token has")).toBeVisible();
  await page.getByLabel("Amount").fill("100");
  await button(page, "Review").click();
  await expect(page.getByText("Payment to undo in part")).toBeVisible();
  await execute("799.75");
  await draft(page, "seize", mallory.wallet, { "Pay to": alice.wallet, Amount: "200.25" });
  await inspect(page, "console-seizure");
  await execute("1000.00");
});

test("an approval that its officer has revoked does not count until it is given again", async ({ page, node }) => {
  const { maker, checker, payment } = await setUp(node);
  await draft(page, "reverse", payment.id);
  await unlock(page, maker);
  await propose(page);
  await button(page, /^Lock key/).click();
  await maker.account.revokeAuthority({ user: maker.account.user });

  await page.goto("/#/console/approvals");
  await page.reload();
  const inbox = page.getByRole("table", { name: "Awaiting a decision" });
  await expect(inbox).toContainText("0 of 2");
  await inbox.getByRole("link", { name: /^Reverse/ }).click();
  await unlock(page, checker);
  await decide(page, "Sign and approve", "Proposed");
  await expect(page.getByRole("region", { name: "Approvals" })).toContainText("1 of 2");
  await button(page, /^Lock key/).click();
  await unlock(page, maker);
  await decide(page, "Sign and approve", "Executed");
});

test("the governor cannot change a role of two officers without one of them", async ({ page, node }) => {
  const { checker } = await setUp(node);
  await node.cli("token", "role", "set", "GBP", "freezer=operator");
  await page.goto("/#/console/approvals");
  const inbox = page.getByRole("table", { name: "Awaiting a decision" });
  await expect(inbox).toContainText("1 of 2");
  await inbox.getByRole("link", { name: "Assign role GBP" }).click();
  await unlock(page, checker);
  await decide(page, "Sign and approve", "Executed");
});

test("nothing can be signed if the node lies about an action or about what a reversal moves", async ({
  page,
  node,
}) => {
  const { maker, mallory, payment } = await setUp(node);
  await draft(page, "reverse", payment.id);
  await unlock(page, maker);
  await propose(page);
  const lies: [RegExp, (json: any) => void][] = [
    [/proofs\/records\/actions/, (json) => (json.proof.row.record.reason.reference = "harmless")],
    [/proofs\/records\/authorities/, (json) => (json.proof.row.record.holders[0] = mallory.user)],
    [/reversal-evidence/, (json) => (json.states[0].state.balance_minor = "1")],
    [/reversal-evidence/, (json) => (json.states[0].postings[0].posting.amount_minor = "1")],
  ];
  for (const [url, lie] of lies) {
    await tamper(page, url, lie);
    await page.reload();
    await expect(page.locator("[data-proof=failed]"), `${lie}`).toBeVisible();
    await expect(page.getByText("fake invoice")).toBeHidden();
    await expect(button(page, "Unlock signing key")).toBeHidden();
    await page.unroute(url);
  }
});

test("an officer approves with a passkey", async ({ page, context, node }) => {
  const { maker, checker, mallory, payBack } = await setUp(node);
  const session = await context.newCDPSession(page);
  await session.send("WebAuthn.enable");
  const options = {
    protocol: "ctap2",
    transport: "internal",
    hasResidentKey: true,
    hasUserVerification: true,
    isUserVerified: true,
  } as const;
  const { authenticatorId } = await session.send("WebAuthn.addVirtualAuthenticator", { options });
  const { privateKey, publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const credential = {
    credentialId: btoa("officer"),
    isResidentCredential: true,
    rpId: "localhost",
    privateKey: privateKey.export({ type: "pkcs8", format: "der" }).toString("base64"),
    userHandle: btoa(checker.account.user),
    signCount: 0,
  };
  await session.send("WebAuthn.addCredential", { authenticatorId, credential });
  const point = ECDH.convertKey(
    publicKey.export({ type: "spki", format: "der" }).subarray(-65),
    "prime256v1",
    undefined,
    "hex",
    "compressed",
  ) as string;
  const passkey = passkeyOf({ point, authenticator_data: createHash("sha256").update("localhost").digest("hex") });
  await checker.account
    .transaction()
    .add({ type: "rotate_keys", user: checker.account.user, access: { single: passkey } })
    .submit();

  await draft(page, "freeze", mallory.wallet);
  await unlock(page, maker);
  await propose(page);
  await button(page, /^Lock key/).click();
  await button(page, "Unlock signing key").click();
  await button(page, "Use a passkey").click();
  await decide(page, "Sign and approve", "Executed");
  await expect(payBack()).rejects.toMatchObject({ code: expect.stringContaining("frozen") });

  await draft(page, "unfreeze", mallory.wallet);
  await propose(page);
  await button(page, /^Lock key/).click();
  await unlock(page, maker);
  await decide(page, "Sign and approve", "Executed");
  await payBack();
});
