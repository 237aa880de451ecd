/**
 * The fixtures of all tests. A test fails if the page violates the content security policy, makes
 * a request to another origin, or throws.
 */

import AxeBuilder from "@axe-core/playwright";
import { test as base, type BrowserContext, expect, type Page } from "@playwright/test";
import { join } from "node:path";
import { DevNode } from "./node";

export { DevNode, expect };

/** Returns a list that collects the misconduct of all pages of a context. */
export async function watch(context: BrowserContext): Promise<string[]> {
  const faults: string[] = [];
  context.on("weberror", (it) => faults.push(`uncaught: ${it.error().stack}`));
  context.on("dialog", (it) => (faults.push(`dialog: ${it.message()}`), void it.dismiss()));
  context.on(
    "request",
    (it) => /^(blob:|data:|http:\/\/localhost:)/.test(it.url()) || faults.push(`request: ${it.url()}`),
  );
  await context.exposeFunction("reportViolation", (text: string) => faults.push(`policy: ${text}`));
  await context.addInitScript(() =>
    addEventListener("securitypolicyviolation", ({ violatedDirective, blockedURI, sourceFile }) =>
      Reflect.get(window, "reportViolation")(`${violatedDirective} ${blockedURI} in ${sourceFile}`),
    ),
  );
  return faults;
}

export const test = base.extend<{ flags: string[]; node: DevNode }>({
  /** Further flags of `kanjo dev`, as in `test.use({ flags: ["--sample"] })`. */
  flags: [[], { option: true }],
  /** A new ledger for each test. */
  async node({ flags }, use) {
    const node = new DevNode(flags);
    try {
      await node.start();
      await use(node);
    } finally {
      await node.remove();
    }
  },
  baseURL: ({ node }, use) => use(node.url),
  async context({ context }, use) {
    const faults = await watch(context);
    await use(context);
    expect(faults).toEqual([]);
  },
});

/** Waits until nothing on the page is loading. */
export const settled = (page: Page) => expect(page.locator("[aria-busy=true]")).toHaveCount(0);

/** Fails if axe finds a serious or critical issue, or the page is wider than the window. */
export async function expectAccessible(page: Page): Promise<void> {
  await settled(page);
  const { violations } = await new AxeBuilder({ page }).options({ resultTypes: ["violations"] }).analyze();
  const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
  expect(
    serious.flatMap(({ id, nodes }) => nodes.slice(0, 3).map((it) => `${id}: ${it.html} ${it.failureSummary}`)),
  ).toEqual([]);
  expect(await page.evaluate(() => document.documentElement.scrollWidth - innerWidth), "overflow").toBeLessThanOrEqual(
    0,
  );
}

export const PHONE = { width: 390, height: 844 };

/**
 * Checks the page on a light desktop and a dark phone. If `KANJO_SHOTS` names a directory, it also
 * saves `NAME-desktop.png` and `NAME-phone.png` there.
 */
export async function inspect(page: Page, name: string): Promise<void> {
  const [original, directory] = [page.viewportSize()!, process.env.KANJO_SHOTS];
  const views = [
    ["phone", PHONE, "dark"],
    ["desktop", { width: 1360, height: 860 }, "light"],
  ] as const;
  for (const [view, size, colorScheme] of views) {
    await page.setViewportSize(size);
    await page.emulateMedia({ colorScheme });
    await expect(page.locator("html")).toHaveAttribute("data-mantine-color-scheme", colorScheme);
    await settled(page);
    if (directory) await page.screenshot({ path: join(directory, `${name}-${view}.png`), fullPage: true });
    await expectAccessible(page);
  }
  await page.setViewportSize(original);
}

/** Changes the JSON of the node's answers to matching requests, as a dishonest node would. */
export async function tamper(page: Page, url: RegExp, change: (json: any) => void): Promise<void> {
  await page.route(url, async (route) => {
    // The page may be closed meanwhile.
    const json = await route
      .fetch()
      .then((it) => it.json())
      .catch(() => null);
    if (json) change(json);
    await route.fulfill({ json }).catch(() => {});
  });
}
