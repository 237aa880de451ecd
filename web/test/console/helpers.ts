/** What the console's tests share. */

import type { Page } from "@playwright/test";
import { expect } from "../support";

export const button = (page: Page, name: string | RegExp) => page.getByRole("button", { name, exact: true });

/** Signs in on a page that says which scope it needs. */
export async function signIn(page: Page, key: string): Promise<void> {
  await page.getByLabel("API key", { exact: true }).fill(key);
  await button(page, "Sign in").click();
  await expect(button(page, "Sign in")).toBeHidden();
}

/** Replaces the text of the SQL editor, and runs the last statement. */
export async function runSql(page: Page, sql: string): Promise<void> {
  await page.getByRole("textbox", { name: "SQL statements" }).press("ControlOrMeta+a");
  await page.keyboard.insertText(sql);
  await page.keyboard.press("ControlOrMeta+Enter");
}

export async function switchToJapanese(page: Page): Promise<void> {
  await button(page, "Settings").click();
  await page.getByRole("menuitem", { name: "日本語" }).click();
  await expect(page.getByRole("menu")).toBeHidden();
}
