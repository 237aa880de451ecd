/** A finished row that has left the ledger's state. */

import { Key } from "@kanjo/sdk";
import { execFileSync } from "node:child_process";
import { DevNode, expect, test } from "../support";

test("a retired hold is shown with the proof of its last version", async ({ page }) => {
  const node = new DevNode();
  const LD_PRELOAD = String(execFileSync("faketime", ["-m", "-f", "+0", "printenv", "LD_PRELOAD"])).trim();
  node.environment = { LD_PRELOAD, FAKETIME: "-5d", FAKETIME_DONT_FAKE_MONOTONIC: "1" };
  try {
    await node.start();
    const cli = (command: string) => node.cli(...command.split(" "));
    await cli("key new alice --no-passphrase");
    await cli("user create alice --key alice --with-wallet");
    const placed = await cli("hold create operator alice 5 --token VSM --expires-in 1h --agent operator");
    const hold = JSON.stringify(placed).match(/kjp1\w+/)![0];
    await cli(`hold release ${hold}`);
    await node.stop();

    node.environment = {};
    await node.start();
    await node.cli("node", "confirm-clock", "--data", node.data, new Date().toISOString().slice(0, 19) + "Z");
    // So many that every partition gets one.
    const { wallet: to } = await node.operator.createUser({ key: Key.generate() });
    const holds = node.operator.transaction();
    for (let n = 0; n < 900; n++) holds.hold({ to, amount: "1", token: "VSM", expiresAt: Date.now() + 3_600_000 });
    await holds.submit();

    const retired = page.waitForResponse((response) => response.status() === 410);
    await page.goto(`${node.url}/#/records/pending_payments/${hold}`);
    await retired;
    await expect(page.getByRole("region").first()).toContainText(/Verified.*5.00 VSM.*Released/);
  } finally {
    await node.remove();
  }
});
