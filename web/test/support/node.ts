/** A real `kanjo dev` in a temporary directory. It serves the built application. */

import { type Account, Kanjo, Key } from "@kanjo/sdk";
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";

export const BINARY = process.env.KANJO_BIN ?? resolve(import.meta.dirname, "../../../target/debug/kanjo");
export const WEB = process.env.KANJO_WEB ?? resolve(import.meta.dirname, "../../dist");

export class DevNode {
  readonly directory = mkdtempSync(join(tmpdir(), "kanjo-web-"));
  readonly data = join(this.directory, "ledger");
  /** A client with the administrator's API key. */
  kanjo!: Kanjo;
  /** The operator, who issues JPY (0 decimals) and VSM (6 decimals). */
  operator!: Account;
  /** Further environment variables of the node and of `cli`. */
  environment: Record<string, string> = {};
  #port = 0;
  #wallets?: string;
  #process?: ChildProcess;

  /** `flags` are passed to `kanjo dev`. SQL and the Wallets Manager run only if `--sql` or `--wallets` is one. */
  constructor(private readonly flags: string[] = []) {}

  /** Passkeys need a host name. */
  get url(): string {
    return `http://localhost:${this.#port}`;
  }

  /** Returns a file of the data directory, such as `genesis.json` or `auth/admin.key`. */
  read(path: string): string {
    return readFileSync(join(this.data, path), "utf8").trim();
  }

  /** Starts the node, after a stop on the same port. */
  async start(): Promise<void> {
    const flags = [
      ...this.flags,
      ...(this.flags.includes("--wallets") ? [] : ["--no-wallets"]),
      ...(this.flags.some((it) => it.startsWith("--sql")) ? [] : ["--no-sql"]),
    ];
    await this.#run(["dev", "--json", "--data", this.data, "--listen", `127.0.0.1:${this.#port}`, ...flags]);
  }

  async #run(args: string[]): Promise<void> {
    const child = (this.#process = spawn(BINARY, args, {
      env: { ...process.env, ...this.environment, KANJO_WEB: WEB },
    }));
    let log = "";
    child.stderr.on("data", (chunk) => (log = (log + chunk).slice(-4000)));
    const line = await new Promise<string>((resolve, reject) => {
      createInterface(child.stdout).once("line", resolve);
      child.once("error", reject).once("close", () => reject(new Error(`kanjo dev has ended: ${log}`)));
    });
    const { api, wallets } = JSON.parse(line);
    this.#wallets = wallets;
    if (!api) throw new Error(`kanjo dev has failed: ${line}`);
    this.#port = Number(new URL(api).port);
    this.kanjo = await Kanjo.connect({
      nodes: [api],
      genesis: this.read("genesis.json"),
      apiKey: this.read("auth/admin.key"),
    });
    this.operator = this.kanjo.account(await Key.fromFile(this.read("home/keys/operator.json")));
  }

  /** Starts the stopped ledger with `kanjo node` and these flags, on the same port. */
  async startAsNode(...flags: string[]): Promise<void> {
    await this.#run(["node", "--json", "--data", this.data, "--listen", `127.0.0.1:${this.#port}`, ...flags]);
  }

  async stop(signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    if (this.#process?.kill(signal)) await once(this.#process, "exit");
  }

  /** Stops the node and deletes its files. */
  async remove(): Promise<void> {
    await this.stop();
    rmSync(this.directory, { recursive: true, force: true });
  }

  /** Runs `kanjo --json ARGS` against this node, and returns its output. */
  async cli(...args: string[]): Promise<any> {
    const settings = {
      KANJO_NODE: `http://127.0.0.1:${this.#port}`,
      KANJO_HOME: join(this.data, "home"),
      KANJO_API_KEY: this.read("auth/admin.key"),
    };
    const options = { cwd: this.directory, env: { ...process.env, ...this.environment, ...settings } };
    return JSON.parse((await promisify(execFile)(BINARY, ["--json", ...args], options)).stdout);
  }

  /** Sends a request to the Wallets Manager, which must succeed. With a `body` it is a POST. */
  async rest(path: string, body?: object): Promise<any> {
    const headers = { authorization: `Bearer ${this.read("wallets/api.key")}`, "content-type": "application/json" };
    const request = body ? { method: "POST", body: JSON.stringify(body) } : {};
    const response = await fetch(`${this.#wallets}/v1/${path}`, { headers, ...request });
    if (!response.ok) throw new Error(await response.text());
    return response.json();
  }

  /** Registers a named user with a wallet, and issues it `yen`. */
  async customer(name: string, yen = "10000"): Promise<Account> {
    const account = await this.operator.createUser({ key: Key.generate(), metadata: { name } });
    if (yen !== "0") await this.operator.issue({ to: account.wallet, amount: yen, token: "JPY" });
    return account;
  }
}
