import { idKey } from "@kanjo/sdk";
import { expect, tamper } from "../support";
import { test } from "./phone";

test("without sign-up, the operator registers the key that the phone shows", async ({ node, newPhone }) => {
  const phone = await newPhone();
  await tamper(phone.page, /v1\/sign-in/, (view) => (view.offers_sign_up = false));
  await phone.page.goto("/#/wallet");
  await phone.press("Create an account");
  await phone.see("Waiting for the registration…");
  await phone.inspect("ask");
  const command = await phone.page.locator(".command").innerText();
  await node.cli(...command.replace("NAME", "aiko").split(" ").slice(1));
  await phone.see("No money yet");
  await phone.inspect("empty");
  await node.cli("token", "issue", "JPY", "aiko", "300");
  await phone.expectBalance("300 JPY");
  await phone.pay(node.operator.wallet, "300");
});

test("a second device is added, pays, and is locked out when it is removed", async ({ node, newPhone }) => {
  const [first, second] = [await (await newPhone()).signUp(), await newPhone()];
  await first.open("/settings/devices/add");
  await first.inspect("add-device");
  await second.join(first);
  await second.inspect("join");
  await first.inspect("consent");
  await first.consent(second, "Add with passkey");
  await second.expectBalance("10,000 JPY");
  await second.pay(node.operator.wallet, "100");
  await first.inspect("devices");
  await first.pay(node.operator.wallet, "10");

  // Its passkey alone says whose it is.
  await second.page.evaluate(() => localStorage.clear());
  await second.page.reload();
  await second.press("Sign in with a passkey");
  await second.expectBalance("9,890 JPY");

  await first.open("/settings/devices");
  await first.press("Remove");
  await first.page.getByLabel("Someone else may have used it").check();
  await first.press("Remove with passkey");
  await second.see("Your session has ended.");
  expect((await node.kanjo.proveItem("revocations", idKey(first.user))).fact.kind).not.toBe("absence");
  await second.press("Unlock");
  await second.see(/belongs to no account here/);
  await first.pay(node.operator.wallet, "1");
});

test("two guardians restore an account, unless its owner stops them", async ({ node, newPhone }) => {
  test.slow();
  const signUp = async () => (await newPhone()).signUp();
  const [owner, gina, gus, fresh] = [await signUp(), await signUp(), await signUp(), await newPhone()];
  await owner.open("/settings/guardians/appoint");
  await gina.open("/settings/wards");
  await owner.scan(gina);
  await expect(owner.page.locator(".row")).toHaveCount(1);
  await owner.paste(gus.user);
  await owner.page.getByLabel("Waiting period").selectOption("60000");
  await owner.inspect("appoint");
  await owner.press("Appoint with passkey");
  await owner.see("2 of 2 must agree. You then have 1 min to stop them.");

  await gina.inspect("wards");
  await gina.page.locator("a.row").click();
  await owner.open("/settings/guardians/appoint");
  await owner.page
    .getByRole("button", { name: /^Remove/ })
    .first()
    .click();
  await owner.press("Appoint with passkey");
  await owner.see("The guardians are being changed");
  await gina.press("Stop this change");
  await expect(owner.page.locator(".recovery")).toHaveCount(0);
  await owner.open("");

  await gina.press("Start a recovery");
  await fresh.join(gina);
  await gina.consent(fresh, "Propose with passkey");
  await owner.page.getByRole("link", { name: "Review" }).click();
  await owner.see("More guardians must approve");
  await owner.inspect("veto");
  await owner.press("Stop this recovery");
  await expect(gina.page.locator(".recovery")).toHaveCount(0);

  await gina.press("Start a recovery");
  await gina.scan(fresh);
  await gina.consent(fresh, "Propose with passkey");
  await gus.open(`/settings/wards/${owner.user}`);
  await gus.see("Approve with passkey");
  await gus.inspect("approve");
  await gus.consent(fresh, "Approve with passkey");
  const finish = gina.page.getByRole("button", { name: "Finish with passkey" });
  await expect(finish).toBeDisabled();
  await finish.click({ timeout: 90_000 });
  await gina.see("The new phone now controls the account.");

  await owner.see("Your session has ended.");
  await fresh.expectBalance("10,000 JPY");
  await fresh.pay(gina.wallet, "50");
  await node.stop();
  expect(await node.cli("verify", "--data", node.data)).toMatchObject({ ok: true });
});
