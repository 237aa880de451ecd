// Test harness: anvil, deployment and assertions.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { AbiCoder, Contract, ContractFactory, Interface, JsonRpcProvider, Wallet, hexlify, randomBytes } from "ethers";
import { compile, read, root } from "../scripts/compiler.mjs";

export const coder = AbiCoder.defaultAbiCoder();
export const PRECOMPILE = "0x6b6a7431".padEnd(42, "0");
export const TRANSFER_223 = "transfer(address,uint256,bytes)";
export const [CALL, CALLCODE, DELEGATECALL, STATICCALL] = [0xf1, 0xf2, 0xf4, 0xfa];

export const abi = (name) => JSON.parse(read(`artifacts/${name}.abi.json`));
export const artifact = (name) => ({ abi: abi(name), code: read(`artifacts/${name}.hex`) });
export const fixtures = () => compile("test/Fixtures.sol");
export const range = (length) => [...Array(length).keys()];
export const randomHex = (bytes) => hexlify(randomBytes(bytes));
export const newWallet = (provider, key = randomHex(32)) => new Wallet(key, provider);
export const connect = (url) =>
  new JsonRpcProvider(url, undefined, {
    staticNetwork: true,
    cacheTimeout: -1,
    batchStallTime: 0,
    pollingInterval: 50,
  });

/** Returns the path of a Foundry program, without the wrapper process of its npm package. */
export const foundry = (tool) =>
  join(root, `node_modules/@foundry-rs/${tool}-${process.platform}-${process.arch.replace("x64", "amd64")}/bin`, tool);

/** Returns the ledger that the environment names. */
export function ledgerEnvironment() {
  const names = ["KANJO_RPC_URL", "KANJO_TOKEN", "KANJO_ETH_KEY"];
  const [url, token, key] = names.map((name) => process.env[name] ?? assert.fail(`set ${name}; see README.md`));
  const provider = connect(url);
  const owner = new Wallet(key, provider);
  return { url, provider, owner, facade: new Contract(token, abi("TokenFacade"), owner) };
}

/** Starts anvil on a free loopback port. It ends with this process, and does not keep it alive. */
export async function startAnvil(...options) {
  const child = spawn(foundry("anvil"), ["--port=0", "--accounts=3", "--hardfork=osaka", ...options], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  process.on("exit", () => child.kill("SIGKILL")).on("SIGTERM", () => process.exit(1));
  const url = await new Promise((resolve, reject) => {
    child.on("error", reject).on("exit", (code) => reject(new Error(`anvil ended with ${code}`)));
    createInterface(child.stdout).on(
      "line",
      (line) => line.startsWith("Listening on ") && resolve(`http://${line.slice(13)}`),
    );
  });
  child.unref();
  child.stdout.unref();
  const provider = connect(url);
  await provider.send("anvil_setLoggingEnabled", [false]);
  return { url, provider, accounts: await provider.listAccounts() };
}

/** Repeats `query` until it returns something, for at most a minute. */
export async function poll(query) {
  for (const end = Date.now() + 60_000; Date.now() < end; await sleep(2)) {
    const result = await query();
    if (result) return result;
  }
  assert.fail("timed out");
}

/** Returns a transaction's receipt, and asserts its status. */
export async function mined(transaction, status = 1) {
  const { provider, hash } = await transaction;
  const receipt = await poll(() => provider.getTransactionReceipt(hash));
  assert.equal(receipt.status, status);
  return receipt;
}

/** Deploys a compiled contract, or the artifact with this name. */
export async function deploy(signer, source, ...args) {
  const { abi, code } = typeof source === "string" ? artifact(source) : source;
  const contract = await new ContractFactory(abi, code, signer).deploy(...args);
  assert.equal((await mined(contract.deploymentTransaction())).contractAddress, contract.target);
  return contract;
}

const errors = new Interface(
  ["TokenFacade", "Bridge", "Anchor", "Escrow", "ConditionalPayment"]
    .flatMap(abi)
    .filter(({ type }) => type === "error"),
);

/** Returns the name of a custom error, or the text of an `Error(string)`. */
export function reason(data) {
  const name = data.length >= 10 ? errors.getError(data.slice(0, 10))?.name : undefined;
  return name === "Error" ? errors.parseError(data).args[0] : (name ?? data);
}

/** Asserts that a call reverts for this `reason`. */
export const reverts = (call, expected) =>
  assert.rejects(call, (error) => {
    if (!error.data) throw error;
    assert.equal(reason(error.data), expected);
    return true;
  });

/** Returns the arguments of a contract's events with this name. */
export const events = (receipt, contract, name) =>
  receipt.logs
    .filter((log) => log.address.toLowerCase() === contract.target.toLowerCase())
    .map((log) => contract.interface.parseLog(log))
    .filter((event) => event?.name === name)
    .map((event) => [...event.args]);

/** Returns a step for `Probe.run`. */
export const step = (contract, name, args, opcode = CALL) => [
  opcode,
  contract.target,
  contract.interface.encodeFunctionData(name, args),
];

/** Returns "ok" or the revert reason of each step that a probe ran. */
export const results = (receipt, probe) =>
  events(receipt, probe, "Result").map(([ok, data]) => (ok ? "ok" : reason(data)));
