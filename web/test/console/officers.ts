/** Two officers, and the steps with which they propose and decide. */

import { Key } from "@kanjo/sdk";
import type { Page } from "@playwright/test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type DevNode, expect } from "../support";
import { button } from "./helpers";

const PASSPHRASE = "correct horse";

/** Creates a token whose freezes and reversals need both of two officers, and a payment in it. */
export async function setUp(node: DevNode, isEncrypted = false) {
  const officer = async (name: string, passphrase?: string) => {
    if (passphrase) writeFileSync(join(node.directory, "passphrase"), passphrase, { mode: 0o600 });
    await node.cli("key", "new", name, ...(passphrase ? ["--passphrase-file", "passphrase"] : ["--no-passphrase"]));
    const key = await Key.fromFile(node.read(`home/keys/${name}.json`), passphrase);
    const account = await node.operator.createUser({ key, metadata: { name } });
    return { account, key, passphrase, file: join(node.data, `home/keys/${name}.json`) };
  };
  const [maker, checker] = [await officer("Mika"), await officer("Chiro", isEncrypted ? PASSPHRASE : undefined)];
  const grants = ["freezer", "reverser"].flatMap((role) => [
    "--grant",
    `${role}=${maker.account.user},${checker.account.user}:2`,
  ]);
  await node.cli(
    "token",
    "create",
    "GBP",
    "--name",
    "Pound",
    "--decimals",
    "2",
    "--issuer",
    "operator",
    "--freezable",
    "--seizable",
    "--reversible",
    "7d",
    ...grants,
  );
  const [alice, mallory] = [await node.customer("Alice", "0"), await node.customer("<b>Mallory</b>", "0")];
  await node.operator.issue({ to: alice.wallet, amount: "1000", token: "GBP" });
  const payment = await alice.pay({ to: mallory.wallet, amount: "300.25", token: "GBP", reference: "fake invoice" });
  const payBack = () => mallory.pay({ to: alice.wallet, amount: "0.25", token: "GBP" });
  return { maker, checker, alice, mallory, payment, payBack };
}

export async function unlock(page: Page, { file, passphrase }: { file: string; passphrase?: string }) {
  await button(page, "Unlock signing key").click();
  await page.getByLabel("Key file").setInputFiles(file);
  if (passphrase) await page.getByLabel("Passphrase", { exact: true }).fill(passphrase);
  await button(page, "Use key file").click();
  await expect(button(page, /^Lock key/)).toBeVisible({ timeout: 90_000 });
}

const state = (page: Page) => page.getByRole("region", { name: "Approvals" }).getByRole("status");

export async function propose(page: Page) {
  await button(page, "Sign and propose").click();
  await expect(state(page)).toHaveText("Proposed");
}

export async function decide(page: Page, choice: string, outcome: string) {
  await page.getByLabel("I have reviewed this action").check();
  await button(page, choice).click();
  await expect(state(page)).toHaveText(outcome);
}
