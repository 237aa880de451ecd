/** Phones: browser contexts with a virtual authenticator, and the steps that their owners take. */

import type { Account, Kanjo } from "@kanjo/sdk";
import type { CDPSession, Page } from "@playwright/test";
import { createHash, createPrivateKey, sign } from "node:crypto";
import { join } from "node:path";
import { test as base, expect, inspect, PHONE, watch } from "../support";

const P256_ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;
const sha256 = (text: string) => createHash("sha256").update(text).digest("hex");

export class Phone {
  user = "";
  wallet = "";

  constructor(
    readonly page: Page,
    private readonly devtools: CDPSession,
    private readonly authenticatorId: string,
  ) {}

  /** Makes the fingerprint match or not. */
  async setUserVerified(isUserVerified: boolean): Promise<void> {
    await this.devtools.send("WebAuthn.setUserVerified", { authenticatorId: this.authenticatorId, isUserVerified });
  }

  /** Makes the authenticator sign without claiming that it has verified the user. */
  async skipVerification(): Promise<void> {
    await this.devtools.send("WebAuthn.setResponseOverrideBits", {
      authenticatorId: this.authenticatorId,
      isBadUV: true,
    });
  }

  /** Returns an account that signs with this phone's passkey, for operations that no screen offers. */
  async account(kanjo: Kanjo): Promise<Account> {
    const { credentials } = await this.devtools.send("WebAuthn.getCredentials", {
      authenticatorId: this.authenticatorId,
    });
    const key = createPrivateKey({
      key: Buffer.from(credentials[0]!.privateKey, "base64"),
      format: "der",
      type: "pkcs8",
    });
    const { x, y } = key.export({ format: "jwk" });
    const point = `0${2 + (Buffer.from(y!, "base64url").at(-1)! % 2)}${Buffer.from(x!, "base64url").toString("hex")}`;
    const authenticator_data = `${sha256("localhost")}0500000000`;
    const { record } = (await kanjo.user(this.user)).current;
    if (record.table !== "user" || !("single" in record.access)) throw new Error("The user has several keys.");
    const signDigest = async (digest: Uint8Array) => {
      const challenge = Buffer.from(digest).toString("base64url");
      const client = JSON.stringify({ type: "webauthn.get", challenge, origin: "http://localhost" });
      const signed = Buffer.from(authenticator_data + sha256(client), "hex");
      const pair = sign("sha256", signed, { key, dsaEncoding: "ieee-p1363" }).toString("hex");
      const s = BigInt(`0x${pair.slice(64)}`);
      const low = (2n * s > P256_ORDER ? P256_ORDER - s : s).toString(16).padStart(64, "0");
      const assertion = { point, authenticator_data, client_data: Buffer.from(client).toString("hex") };
      return { assertion, signature: pair.slice(0, 64) + low };
    };
    return kanjo.account({ publicKey: record.access.single, sign: signDigest }, { user: this.user });
  }

  /** Checks the screen as `inspect` does, and that its Japanese form fits the phone. */
  async inspect(name: string): Promise<void> {
    const [{ page }, directory] = [this, process.env.KANJO_SHOTS];
    await inspect(page, `wallet-${name}`);
    await this.switchTo("ja");
    if (directory) await page.screenshot({ path: join(directory, `wallet-${name}-ja.png`), fullPage: true });
    expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(PHONE.width);
    await this.switchTo("en");
  }

  /** Changes the language as another tab would. */
  private async switchTo(language: string): Promise<void> {
    const change = { key: "kanjo.language", newValue: language };
    await this.page.evaluate((it) => dispatchEvent(new StorageEvent("storage", it)), change);
    await expect(this.page.locator("html")).toHaveAttribute("lang", language);
  }

  press = (name: string) => this.page.getByRole("button", { name, exact: true }).click();
  see = (text: string | RegExp) => expect(this.page.getByText(text).first()).toBeVisible();

  /** Goes to a screen without reloading, which would end the session. */
  async open(route: string): Promise<void> {
    await this.page.evaluate((hash) => void (location.hash = hash), `#/wallet${route}`);
  }

  async signUp(): Promise<this> {
    await this.page.goto("/#/wallet");
    await this.press("Create an account");
    await this.expectBalance(/JPY/);
    await this.open("/settings/wards");
    this.user = await this.code();
    await this.open("/request");
    await expect(this.page.getByAltText("QR code of your request")).toBeVisible();
    this.wallet = /to=(\w+)/.exec(await this.code())![1]!;
    await this.open("");
    return this;
  }

  expectBalance = (text: string | RegExp) => expect(this.page.locator(".balance > .amount")).toHaveText(text);

  /** Returns the text of the QR code on the screen. */
  code = async () => (await this.page.locator(".qr img").getAttribute("data-text"))!;

  /** Photographs the QR code of another phone, and reads the picture. */
  async scan(other: Phone): Promise<void> {
    const buffer = await other.page.locator(".qr img").screenshot();
    await this.page.locator("input[type=file]").setInputFiles({ name: "code.png", mimeType: "image/png", buffer });
  }

  async paste(text: string): Promise<void> {
    await this.page.getByLabel(/^Or paste/).fill(text);
    await this.press("Next");
  }

  /** Fills in a payment up to its confirmation. */
  async prepare(to: string, amount: string, token = "JPY"): Promise<void> {
    await this.open("/pay");
    await this.paste(to);
    await this.page.getByLabel("Amount").fill(amount);
    await this.page.getByLabel("Currency").selectOption(token);
    await this.press("Review");
  }

  /** Signs a request, and returns its link. */
  async request(amount: string, reference: string, token = "JPY"): Promise<string> {
    await this.open("/request");
    await this.page.getByLabel("Currency").selectOption(token);
    await this.page.getByLabel("Amount").fill(amount);
    await this.page.getByLabel("Reference").fill(reference);
    await this.press("Request with passkey");
    await this.see("Cancel this request");
    return this.code();
  }

  /** Pastes a link into a fresh Pay screen. */
  async follow(link: string): Promise<void> {
    await this.open("/settings");
    await this.see("Appearance");
    await this.open("/pay");
    await this.paste(link);
  }

  /** Returns how many times the passkey has signed. */
  async signatures(): Promise<number> {
    const { authenticatorId } = this;
    return (await this.devtools.send("WebAuthn.getCredentials", { authenticatorId })).credentials[0]!.signCount;
  }

  async pay(to: string, amount: string): Promise<void> {
    await this.prepare(to, amount);
    await this.press("Pay with passkey");
    await this.expectOutcome("Paid");
  }

  expectOutcome = (text: string | RegExp) => expect(this.page.locator(".outcome h2")).toHaveText(text);

  /** Compares the code of a new phone with the one shown here, and agrees. */
  async consent(fresh: Phone, action: string): Promise<void> {
    await expect(this.page.locator(".centered .key-code")).toHaveText(
      await fresh.page.locator(".key-code").innerText(),
    );
    await this.page.getByLabel("The new phone shows the same code").check();
    await this.press(action);
  }

  /** Answers the invitation that `host` shows. */
  async join(host: Phone): Promise<void> {
    await this.page.goto(await host.code());
    await this.press("Continue with a passkey");
    await host.scan(this);
  }
}

export const test = base.extend<{ newPhone: (options?: { serviceWorkers: "allow" }) => Promise<Phone> }>({
  async newPhone({ browser, node }, use) {
    const closers: (() => Promise<string[]>)[] = [];
    await use(async (options) => {
      const context = await browser.newContext({
        baseURL: node.url,
        viewport: PHONE,
        serviceWorkers: "block",
        ...options,
      });
      const [faults, page] = [await watch(context), await context.newPage()];
      closers.push(() => context.close().then(() => faults));
      const devtools = await context.newCDPSession(page);
      await devtools.send("WebAuthn.enable");
      const { authenticatorId } = await devtools.send("WebAuthn.addVirtualAuthenticator", {
        options: {
          protocol: "ctap2",
          transport: "internal",
          hasResidentKey: true,
          hasUserVerification: true,
          isUserVerified: true,
        },
      });
      return new Phone(page, devtools, authenticatorId);
    });
    expect((await Promise.all(closers.map((close) => close()))).flat()).toEqual([]);
  },
});
