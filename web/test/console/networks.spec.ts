/** The console of a real cluster through its gateway, and of real zones and channels. */

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { test as base, expect, inspect, tamper } from "../support";
import { BINARY, WEB } from "../support/node";
import { runSql, signIn, switchToJapanese } from "./helpers";

const PASSPHRASE = "only for this test";

const test = base.extend<{ launch: (...args: string[]) => Promise<any> }>({
  baseURL: ({}, use) => use(undefined),
  /** Starts `kanjo --json ARGS` in a temporary directory, and returns its first line with that `cwd`. */
  async launch({}, use) {
    const [cwd, stops] = [mkdtempSync(join(tmpdir(), "kanjo-web-")), [] as (() => Promise<unknown>)[]];
    await use(async (...args) => {
      const env = { ...process.env, KANJO_WEB: WEB, KANJO_HOME: join(cwd, "home"), KANJO_PASSPHRASE: PASSPHRASE };
      const child = spawn(BINARY, ["--json", ...args], { cwd, env, stdio: ["ignore", "pipe", "ignore"] });
      const closed = once(child, "close");
      stops.unshift(() => (child.kill(), closed));
      const [line] = await Promise.race([
        once(createInterface(child.stdout), "line"),
        closed.then(() => [`"${args} has ended"`]),
      ]);
      return { ...JSON.parse(line), cwd };
    });
    for (const stop of stops) await stop();
    rmSync(cwd, { recursive: true, force: true });
  },
});

test.setTimeout(300_000);

const consoleAt = (api: string, route = "/cluster") => `${api.replace("127.0.0.1", "localhost")}/#/console${route}`;

test("through a gateway, the picture and the shards follow a failover and SQL still runs", async ({ page, launch }) => {
  const { gateway, nodes } = await launch("cluster", "dev", "--gateway", "127.0.0.1:0", "--sql", "--copies", "2");
  await page.goto(consoleAt(gateway));
  await expect(page.getByText("Through a gateway")).toBeVisible();
  await expect(page.getByRole("group", { name: "Voters available" })).toContainText("3 / 3");
  await expect(page.getByText("Attested")).toHaveCount(2, { timeout: 90_000 });
  const [shards, alerts] = [page.getByRole("region", { name: "Shards" }), page.getByRole("region", { name: "Alerts" })];
  await expect(shards).toContainText("All in place");
  await expect(shards.getByRole("img")).toHaveCount(3);
  await expect(shards.locator("td [data-placement=held]")).toHaveCount(2 * 64);
  await inspect(page, "console-cluster");

  const leader = page.locator("[data-leader] strong");
  const name = await leader.innerText();
  process.kill(nodes.find((it: { name: string }) => it.name === name).pid, "SIGKILL");
  await expect(alerts).toContainText(`${name}: Unreachable`);
  await expect(leader).not.toHaveText(name);
  await expect(shards.getByRole("img", { name: "Held: 0–63", exact: true })).toHaveCount(2, { timeout: 90_000 });
  await page.getByRole("link", { name: "SQL" }).click();
  await runSql(page, "SELECT symbol FROM tokens");
  await expect(page.getByRole("table", { name: "Result" })).toContainText("VSM");

  // So young a ledger has no old blocks that could be short of copies.
  const shortage = { copies: 3, copies_min: 2, lost: [] as object[] };
  await tamper(page, /\/v1\/cluster$/, ({ shards, history }) => {
    if (!shards) return;
    Object.assign(history, shortage);
    Object.assign(shards.holders[0], { held: [0, 1, 2, 5, 9], assigned: [0, 1, 2, 5, 6, 7] });
  });
  await page.getByRole("link", { name: "Cluster" }).click();
  await expect(alerts).toContainText(/Copies are missing.*2 of 3/);
  await expect(shards.getByRole("img").first()).toHaveAccessibleName(
    "Held: 0–2, 5; Being copied: 6–7; To be released: 9",
  );
  shortage.lost = [{ first: 7, last: 9 }];
  await expect(alerts).toContainText(/Blocks are lost.*7–9/);
  await switchToJapanese(page);
  await inspect(page, "console-failover-ja");
});

test("a packet stays in flight while the relayer rests, and its order is then delivered", async ({ page, launch }) => {
  const { zones, processes, home } = await launch("zone", "dev", "--relayers", "1");
  const kanjo = (...args: string[]) => promisify(execFile)(BINARY, ["--home", home, "--node", "financial", ...args]);
  const pay = (amount: string, reference: string, ...rest: string[]) =>
    kanjo(
      "zone",
      "pay",
      "alice",
      "shop",
      amount,
      "--token",
      "JPY",
      "--zone",
      "retail",
      "--reference",
      reference,
      ...rest,
    );
  await pay("3000", "Two tickets", "--goods", "2 TICKET");
  await kanjo("freeze", "alice", "--token", "JPY", "--reason", "FRAUD");
  await expect(pay("700", "Poster")).rejects.toMatchObject({ code: 1 });
  await kanjo("unfreeze", "alice", "--token", "JPY", "--reason", "CLEARED");

  const order = (reference: string) => page.getByRole("row", { name: reference });
  const { pid } = processes["relay-retail-1"];
  process.kill(pid, "SIGSTOP");
  try {
    await pay("1200", "<i>Programme</i>", "--until", "accepted");
    await page.goto(consoleAt(zones.retail.api, "/zones"));
    await expect(page.getByText("1 in flight")).toBeVisible();
    await expect(page.getByRole("table", { name: "In flight to financial" })).toContainText("kjo1");
    await expect(order("<i>Programme</i>")).toContainText("Accepted");
    await expect(order("Poster")).toContainText(/Returned.*unavailable/);
    await inspect(page, "console-zone");
  } finally {
    process.kill(pid, "SIGCONT");
  }
  await expect(order("<i>Programme</i>")).toContainText("Delivered", { timeout: 60_000 });
  await expect(page.getByText("No packet is in flight")).toBeVisible();

  await page.goto(consoleAt(zones.financial.api, "/zones"));
  await page.getByLabel("Zone", { exact: true }).selectOption("retail");
  await expect(order("Two tickets")).toContainText(/Settled.*3,000 JPY/);
  await expect(order("Poster")).toContainText("Refused");
  await switchToJapanese(page);
  await inspect(page, "console-zones-ja");
});

test("money is in transit to another ledger until a relayer runs", async ({ page, launch }) => {
  const start = (name: string) => launch("node", "--data", name, "--listen", "127.0.0.1:0", "--init", name);
  const [east, west] = [await start("east"), await start("west")];
  const [cwd, env] = [east.cwd, { ...process.env, KANJO_PASSPHRASE: PASSPHRASE, KANJO_NODE: east.api }];
  const kanjo = (line: string) => promisify(execFile)(BINARY, ["--home", "home", ...line.split(" ")], { cwd, env });
  await kanjo("token create USD --name Dollar --decimals 2 --issuer operator --charter regulated");
  await kanjo("token issue USD operator 100");
  await kanjo(`ledgers add west --peer ${west.api} --genesis west/genesis.json --token USD`);
  expect((await kanjo("pay operator operator 12.50 --token USD --to-ledger west")).stdout).toContain("not credited");

  await page.goto(consoleAt(east.api, "/ledgers"));
  await signIn(page, readFileSync(join(cwd, "east/auth/operator.key"), "utf8").trim());
  const channel = page.getByRole("row", { name: "west" });
  await expect(channel).toContainText(/Open.*12\.50 USD/);
  await inspect(page, "console-ledgers");
  await launch("--node", east.api, "ledgers", "relay");
  await expect(channel).not.toContainText("12.50", { timeout: 60_000 });
  await switchToJapanese(page);
  await inspect(page, "console-ledgers-ja");
});
