import { Kanjo } from "@kanjo/sdk";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DevNode, expect, inspect, test } from "../support";
import { createBanks } from "../support/banks";
import { button, signIn, switchToJapanese } from "./helpers";

test("a key is created, used and revoked, and the audit log shows it @smoke", async ({ page, node }) => {
  await page.goto("/#/console/keys");
  await expect(page.getByText("This page needs the scope “administer”")).toBeVisible();
  await signIn(page, node.read("auth/admin.key"));
  await button(page, "New key").click();
  await expect(page.getByRole("dialog")).toContainText("refuses anonymous requests for good");
  await page.getByRole("textbox", { name: "Name" }).fill("shop");
  await page.getByRole("checkbox", { name: "read-all" }).check();
  await button(page, "Create key").click();
  const apiKey = await page.getByText(/^kanjo_sk_/).innerText();
  await button(page, "I have stored it").click();
  expect(await page.content()).not.toContain(apiKey);
  const shop = await Kanjo.connect({ nodes: [node.url], apiKey });
  await shop.trialBalance("JPY");

  const headers = { authorization: `Bearer ${node.read("auth/admin.key")}`, origin: "https://evil.example" };
  const forged = await page.request.post("/v1/admin/credentials/shop/revoke", { headers });
  expect(await forged.json()).toMatchObject({ code: "cross_site" });

  await button(page, "Revoke shop").click();
  await button(page, "Revoke").click();
  await expect(page.getByRole("row", { name: /shop/ })).toContainText("Revoked");
  await expect(shop.status()).rejects.toMatchObject({ code: "unauthenticated" });
  await page.getByRole("link", { name: "Audit log" }).click();
  await expect(page.getByText("The hash chain is intact")).toBeVisible();
  await expect(page.getByText("revoked shop: read-all")).toBeVisible();
});

test("revoking an administrator names the keys that go with it", async ({ page, node }) => {
  const create = async (key: string, name: string) => {
    const [headers, data] = [{ authorization: `Bearer ${key}` }, { name, scopes: ["administer"] }];
    return (await (await page.request.post("/v1/admin/credentials", { headers, data })).json()).key;
  };
  await create(await create(node.read("auth/admin.key"), "deputy"), "heir");
  await page.goto("/#/console/keys");
  await signIn(page, node.read("auth/admin.key"));
  await expect(page.getByRole("row", { name: /heir/ })).toContainText("Created by deputy");
  await button(page, "Revoke deputy").click();
  await button(page, "Revoke").click();
  await expect(page.getByRole("dialog")).toContainText("were revoked too: heir");
  await inspect(page, "console-revoked");
  await button(page, "Done").click();
  await expect(page.getByRole("row", { name: /heir/ })).toContainText("Revoked");
});

test("a changed line breaks the audit log's chain", async ({ page, node }) => {
  await node.cli("api-key", "create", "staff", "--data", node.data, "--scope", "submit,read-all", "--expires", "90d");
  await page.goto("/#/console/keys");
  await signIn(page, node.read("auth/admin.key"));
  await inspect(page, "console-keys");
  await button(page, "New key").click();
  await inspect(page, "console-new-key");
  await page.keyboard.press("Escape");
  await page.getByRole("link", { name: "Audit log" }).click();
  await expect(page.getByText("The hash chain is intact")).toBeVisible();
  await inspect(page, "console-audit");
  const log = "auth/audit/000001.jsonl";
  writeFileSync(join(node.data, log), node.read(log).replace("created staff", "created other"), { flag: "r+" });
  await button(page, "Reload").click();
  await expect(page.getByRole("alert")).toContainText("The hash chain is broken");
  await switchToJapanese(page);
  await inspect(page, "console-audit-ja");
});

test("an administrator sees why the backup fails, and that it works again", async ({ page, node }) => {
  await page.goto("/#/console/keys");
  await signIn(page, node.read("auth/admin.key"));
  await page.goto("/#/console/cluster");
  await expect(page.getByText("This node does not back up continuously")).toBeVisible();
  await node.cli("backup", "keygen", "keys");
  const [target, key] = [join(node.directory, "backup"), join(node.directory, "keys/backup.key")];
  writeFileSync(target, "");
  await node.stop();
  await node.startAsNode("--backup-to", target, "--backup-key", key, "--backup-interval", "1s");
  const reloadUntil = (check: () => Promise<void>) =>
    expect(async () => {
      await button(page, "Reload").click();
      await check();
    }).toPass();
  const error = page.getByText(/File exists/);
  await reloadUntil(() => expect(error).toBeVisible({ timeout: 1000 }));
  await inspect(page, "console-backup");
  rmSync(target);
  await reloadUntil(() => expect(error).toBeHidden({ timeout: 1000 }));
  await expect(page.locator("dt:text-is('Newest block') + dd")).toHaveText(/^\d+$/);
});

test("a customer's key opens no page that needs more, and the node refuses it too", async ({ page, node }) => {
  const alice = await node.customer("Alice");
  const { key } = await node.cli(
    "api-key",
    "create",
    "alice",
    "--data",
    node.data,
    "--scope",
    "submit,read-own",
    "--user",
    alice.user,
  );
  await page.goto("/#/console/cluster");
  await signIn(page, key);
  await expect(page.getByText("Alerts about clients need the scope “monitor”.")).toBeVisible();
  const reports = ["zones", "interbank", "netting", "books", "trial-balance", "sql"];
  for (const route of ["approvals", "approvals/new", ...reports, "keys", "audit"]) {
    await page.goto(`/#/console/${route}`);
    await expect(
      page.getByText(`This page needs the scope “${/keys|audit/.test(route) ? "administer" : "read-all"}”`),
    ).toBeVisible();
  }
  await inspect(page, "console-refused");
  const headers = { authorization: `Bearer ${key}` };
  for (const path of ["proposals", "admin/credentials", "admin/audit"])
    expect((await page.request.get(`/v1/${path}`, { headers })).status()).toBe(403);
  expect((await page.request.post("/v1/sql/query", { headers, data: { sql: "SELECT 1" } })).status()).toBe(403);
});

test("an officer's key opens the Interbank page for its own token only", async ({ page, node }) => {
  const bank = await createBanks(node);
  const rights = ["--scope", "submit,read-own", "--user", bank.user];
  const { key } = await node.cli("api-key", "create", "bank", "--data", node.data, ...rights);
  await page.goto("/#/console/interbank");
  await signIn(page, key);
  await expect(page.getByRole("row", { name: "AJPY" })).toBeVisible();
  await expect(page.getByRole("combobox", { name: "Token", exact: true }).getByRole("option")).toHaveText(["BJPY"]);
});

test("a development ledger starts again after its first API key", async () => {
  // A limit keeps the default SQL server, which has no passwords.
  const node = new DevNode(["--sql-connections", "10"]);
  try {
    await node.start();
    await node.cli("api-key", "create", "first", "--data", node.data, "--scope", "monitor");
    await node.stop();
    await node.start();
    expect((await fetch(`${node.url}/v1/status`)).status).toBe(401);
  } finally {
    await node.remove();
  }
});
