import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, inspect, test } from "../support";
import { button, runSql, switchToJapanese } from "./helpers";

test.describe("with SQL", () => {
  test.use({ flags: ["--sql", "127.0.0.1:0"] });

  test("a query runs and is exported, an error is located, and nothing is written", async ({ page, node }) => {
    await node.customer("Alice", "1234");
    await page.goto("/#/console/sql");
    const result = page.getByRole("table", { name: "Result" });
    await button(page, "Run").click();
    await expect(result.getByRole("row", { name: "JPY" })).toContainText("1234");
    await button(page, "Query tokens").click();
    await expect(result).toContainText(node.operator.user);
    await inspect(page, "console-sql");

    await runSql(
      page,
      `SELECT 1;\nSELECT '=1+1' AS formula, -2.50 AS exact, 'a "b", <i>c</i>' AS text, NULL AS nothing, '007' AS id, ';=1' AS cell`,
    );
    await expect(result).toContainText("<i>c</i>");
    const [file] = await Promise.all([page.waitForEvent("download"), button(page, "Export CSV").click()]);
    expect(readFileSync(await file.path(), "utf8")).toBe(
      `\ufeffformula,exact,text,nothing,id,cell\r\n"'=1+1",-2.50,"a ""b"", <i>c</i>",,"'007",";'=1"\r\n`,
    );

    await runSql(page, "SELECT '💴', symbl\nFROM tokens");
    await expect(page.getByRole("alert").locator("mark")).toHaveText("symbl");
    await page.getByRole("tab", { name: "History" }).click();
    await expect(button(page, "SELECT * FROM tokens LIMIT 100;")).toBeVisible();
    await runSql(page, "SELECT generate_series(1, 2000)");
    await expect(page.getByText(/1,000 rows.*more rows were left out/)).toBeVisible();
    await runSql(page, "CREATE TABLE t (a integer)");
    await expect(page.getByRole("alert")).toContainText("25006");
    await switchToJapanese(page);
    await inspect(page, "console-sql-ja");

    const query = (data: object, headers = {}) =>
      page.request.post("/v1/sql/query", { data: { sql: "SELECT 1", ...data }, headers });
    expect(await (await query({ user: node.operator.user })).json()).toMatchObject({
      code: "forbidden",
      field: "user",
    });
    expect(
      await (await query({ sql: "SELECT set_config('statement_timeout', '0', false), pg_sleep(30)" })).json(),
    ).toMatchObject({ code: "57014" });
    expect(await (await query({}, { origin: "https://evil.example" })).json()).toMatchObject({ code: "cross_site" });
  });
});

test.describe("with the sample", () => {
  test.use({ flags: ["--sample"] });

  test("a single node shows itself, its netting rounds and a trial balance, and its proposal is approved in Japanese", async ({
    page,
    node,
  }) => {
    test.slow();
    await page.goto("/#/console/cluster");
    await expect(page.getByRole("group", { name: "Leader" })).toContainText("Single node");
    await inspect(page, "console-single");
    await page.getByRole("link", { name: "Trial balance" }).click();
    await expect(page.getByRole("group", { name: "Difference" })).toContainText("Balanced");
    await expect(page.getByRole("link", { name: /^(Zones|Bridges|Webhooks)$/ })).toHaveCount(0);
    await page.goto("/#/console/zones");
    await expect(page.getByText("No zone is registered")).toBeVisible();
    await page.getByRole("link", { name: "SQL" }).click();
    await expect(page.getByText("This node does not serve SQL")).toBeVisible();
    await page.getByRole("link", { name: "Netting" }).click();
    await inspect(page, "console-nettings");
    await page.getByRole("link", { name: /^kjn1/ }).click();
    await expect(
      page.getByRole("table", { name: "History of rounds" }).getByText("Settled", { exact: true }),
    ).toBeVisible();

    await switchToJapanese(page);
    await inspect(page, "console-netting-ja");
    await page.getByRole("link", { name: "試算表" }).click();
    await inspect(page, "console-trial-balance-ja");
    await page.getByRole("link", { name: "承認", exact: true }).click();
    await inspect(page, "console-inbox-ja");
    await page
      .getByRole("table", { name: "承認待ち" })
      .getByRole("link", { name: /^組戻し/ })
      .click();
    await expect(page.getByText("この取引による残高の増減")).toBeVisible();
    await button(page, "署名鍵を読み込む").click();
    await page.getByLabel("鍵ファイル").setInputFiles(join(node.data, "home/keys/checker.json"));
    await button(page, "鍵ファイルを使う").click();
    await page.getByLabel("内容を確認しました").check();
    await inspect(page, "console-action-ja");
    await button(page, "署名して承認").click();
    await expect(page.getByRole("region", { name: "承認状況" }).getByRole("status")).toHaveText("実行済み");
  });

  test("the issuer winds a netting down", async ({ page, node }) => {
    await page.goto("/#/console/netting");
    await page.getByRole("link", { name: /^kjn1/ }).click();
    await button(page, "Unlock signing key").click();
    await page.getByLabel("Key file").setInputFiles(join(node.data, "home/keys/operator.json"));
    await button(page, "Use key file").click();
    await page.getByLabel("I understand that this cannot be undone").check();
    await button(page, "Sign and wind down").click();
    await expect(page.getByText("Wound down", { exact: true })).toBeVisible();
  });
});

test("a governor halts a bridge", async ({ page, node }) => {
  const [contract, signers] = [`0x${"ab".repeat(20)}`, { addresses: [`0x${"1".repeat(40)}`], threshold: 1 }];
  const operation = { type: "register", name: "sepolia", chain_id: 11155111, contract, signers } as const;
  await node.operator.transaction().add({ type: "bridge", operation }).submit();
  await page.goto("/#/console/bridges");
  await button(page, "Unlock signing key").click();
  await page.getByLabel("Key file").setInputFiles(join(node.data, "home/keys/operator.json"));
  await button(page, "Use key file").click();
  await page.getByLabel("I understand that transfers wait").check();
  await inspect(page, "console-bridges");
  await button(page, "Sign and halt").click();
  await expect(page.getByRole("alert")).toContainText("kanjo bridge resume sepolia");
});

test("the cluster's picture is marked as old while the node is away, and recovers", async ({ page, node }) => {
  await page.goto("/#/console/cluster");
  const alerts = page.getByRole("region", { name: "Alerts" });
  await expect(alerts).toContainText("All clear");
  await node.stop();
  await expect(alerts).toContainText("The server does not answer");
  await node.start();
  await expect(alerts).toContainText("All clear");
});
