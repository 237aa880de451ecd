/** Splits and joins: the layout of the graph, the search, and a real chain that splits. */

import { Key, type ledger } from "@kanjo/sdk";
import { test as unit } from "@playwright/test";
import { changeOf, findChanges, listBlocks } from "../../src/explorer/graph/sub-chains";
import { expect, inspect, test } from "../support";

/** Serves a chain in which each block, from the genesis, has sub-chains that start at these partitions. */
function chain(...layouts: number[][]) {
  const all = layouts.map((starts, height) => ({
    height,
    sub_blocks: starts.map((it, index) => ({ first_partition: it, last_partition: (starts[index + 1] ?? 64) - 1 })),
  })) as ledger.BlockSummary[];
  return async ({ before = all.length, limit }: { before?: string | number; limit: number }) => {
    const start = Math.max(0, Number(before) - limit);
    return { blocks: all.slice(start, Number(before)).reverse(), next_before: start || null };
  };
}

unit("edges link the sub-chains that share a partition, also across pages @smoke", async () => {
  const read = chain([], [0, 32], [0, 32], [0, 16, 32], [0, 32, 48], [], []);
  const { rows, next } = await listBlocks(read, undefined, 7);
  expect(rows.map((it) => [changeOf(it), it.edges.join(" ")])).toEqual([
    [null, "0,0"],
    ["join", "0,0 0,1 0,2"],
    ["regroup", "0,0 0,1 1,2 2,2"],
    ["split", "0,0 1,0 2,1"],
    [null, "0,0 1,1"],
    ["split", "0,0 1,0"],
    [null, ""],
  ]);
  expect([next, rows[2]!.incoming]).toEqual([null, rows[1]!.edges]);
  expect(await listBlocks(read, undefined, 2)).toEqual({ rows: rows.slice(0, 2), next: 5 });
  expect(await listBlocks(read, undefined, 1)).toMatchObject({ rows: [{ lanes: 1 }] });
  expect(await listBlocks(read, "2", 1)).toMatchObject({ rows: [{ height: 1, lanes: 2 }], next: 1 });
});

unit("the search is bounded, and its pages hold every change once @smoke", async () => {
  const read = chain(...Array.from({ length: 4000 }, (_, height) => (height < 1200 && height % 2 ? [0, 32] : [])));
  let page = await findChanges(read, undefined, 700);
  expect(page.rows).toEqual([]);
  const heights = [];
  while (page.next !== null) {
    page = await findChanges(read, `${page.next}`, 700);
    heights.push(...page.rows.map((it) => it.height));
  }
  expect(heights).toEqual(Array.from({ length: 1200 }, (_, index) => 1200 - index));
});

test.describe(() => {
  test.use({ flags: ["--split-rate=1"] });

  test("a chain that splits and joins is drawn, and its sub-blocks are proven", async ({ page, node }) => {
    const payers = await Promise.all(
      Array.from({ length: 8 }, () => node.operator.createUser({ key: Key.generate() })),
    );
    await Promise.all(payers.map((it) => node.operator.issue({ to: it.wallet, amount: "10000", token: "JPY" })));
    await page.goto("/#/blocks");
    await expect(page.getByRole("columnheader", { name: "Height" })).toBeVisible();
    await expect(page.getByRole("columnheader", { name: "Sub-chains" })).toHaveCount(0);

    await expect(async () => {
      await Promise.all(
        payers.map((it, index) => it.pay({ to: payers[index ^ 1]!.wallet, amount: "1", token: "JPY" })),
      );
      expect(await page.getByRole("img", { name: "in parallel" }).count()).toBeGreaterThan(0);
    }).toPass({ intervals: [250] });
    const join = page.getByRole("row", { name: /Joins \d sub-chains into 1/ }).first();
    await expect(join).toBeVisible();
    await inspect(page, "explorer-sub-chains");

    await page.getByRole("switch", { name: "Only splits and joins" }).check();
    await expect(page.getByRole("row").last()).toHaveAccessibleName(/Splits from 1 into \d/);
    await expect(page.getByRole("img", { name: "in parallel" })).toHaveCount(0);

    await join.getByRole("link").first().click();
    const joined = page.getByRole("region", { name: "Header" }).locator("dt:text('Joined sub-blocks') + dd a");
    await expect(joined.nth(1)).toBeVisible();
    const hashes = await joined.allInnerTexts();
    await joined.first().click();
    const subBlocks = page.getByRole("region", { name: "Sub-blocks" });
    await expect(subBlocks).toContainText(/Verified.*0–.*–63/);
    // The browser computes these hashes, and the node those that the join names.
    await expect(subBlocks.locator("td:nth-child(3)")).toHaveText(hashes);
    await inspect(page, "explorer-sub-blocks");
  });
});
