// Hardhat, Foundry, MetaMask's middleware and Ponder against a running ledger (see ../README.md).
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { PollingBlockTracker } from "@metamask/eth-block-tracker";
import * as metamask from "@metamask/eth-json-rpc-middleware";
import { providerFromMiddlewareV2 } from "@metamask/eth-json-rpc-provider";
import { JsonRpcEngineV2 } from "@metamask/json-rpc-engine/v2";
import Ajv from "ajv";
import { createWalletClient, custom, erc20Abi, publicActions, toHex } from "viem";
import { privateKeyToAccount } from "viem/accounts";
import { compile, root } from "../scripts/compiler.mjs";
import { connect, deploy, foundry, ledgerEnvironment, mined, newWallet, poll } from "../test/harness.mjs";

const { url, provider, owner, facade } = ledgerEnvironment();
const { KANJO_CUSTOMER_URL, KANJO_CUSTOMER_KEY } = process.env;
const modules = join(root, "tools/node_modules");
const pay = (to, amount) => mined(facade["transfer(address,uint256)"](to, amount));

/** Returns a temporary copy of files and directories, given as `{destination: source}`. */
function project(t, files) {
  const dir = mkdtempSync(join(tmpdir(), "kanjo-tools-"));
  t.after(() => rmSync(dir, { recursive: true, maxRetries: 5 }));
  for (const [to, from] of Object.entries(files)) cpSync(join(root, from), join(dir, to), { recursive: true });
  writeFileSync(join(dir, "package.json"), '{ "name": "project", "version": "1.0.0", "type": "module" }');
  symlinkSync(modules, join(dir, "node_modules"));
  return dir;
}

const start = (cwd, [program, ...args], variables) =>
  spawn(program, args, { cwd, env: { ...process.env, NO_PROXY: "*", ...variables }, timeout: 240_000 });

async function run(cwd, command, variables) {
  const child = start(cwd, command, variables);
  const [stdout, stderr, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, "exit")]);
  assert.equal(code, 0, stdout + stderr);
  return stdout;
}

test("Hardhat Ignition deploys and pays with its default of five confirmations", async (t) => {
  const dir = project(t, {
    ".": "tools/hardhat",
    "contracts/examples/Escrow.sol": "examples/Escrow.sol",
    "contracts/src/IKanjoToken.sol": "src/IKanjoToken.sol",
  });
  const hardhat = [process.execPath, join(modules, ".bin/hardhat")];
  await run(dir, [...hardhat, "ignition", "deploy", "ignition/modules/Purchase.js", "--network", "kanjo"], {
    HARDHAT_IGNITION_CONFIRM_DEPLOYMENT: "false",
    SOLC: join(root, "node_modules/solc/soljson.js"),
    SELLER: newWallet().address,
    XDG_CACHE_HOME: dir,
  });
  const { chainId } = await provider.getNetwork();
  const addresses = JSON.parse(readFileSync(join(dir, `ignition/deployments/chain-${chainId}/deployed_addresses.json`)));
  assert.equal(await facade.balanceOf(addresses["Purchase#Escrow"]), 42n);
});

test("forge script broadcasts, and pays tokens with KanjoScript", async (t) => {
  const files = ["tools/forge/Scripts.sol", "examples/Escrow.sol", "src/IKanjoToken.sol", "src/KanjoScript.sol"];
  const dir = project(t, Object.fromEntries(files.map((file) => [file, file])));
  async function script(name, ...args) {
    const output = await run(dir, [
      ...[foundry("forge"), "script", `${files[0]}:${name}`, ...args, "--use", join(root, "scripts/solc.mjs")],
      ...["--offline", "--broadcast", "--no-storage-caching", "--rpc-url", url, "--private-key", owner.privateKey],
    ]);
    return output.match(/: contract \w+ (0x\w{40})/)[1];
  }
  assert.equal(Number(await provider.getStorage(await script("Count"), 0)), 5);
  const purchase = ["--skip-simulation", "--sig", "run(address,address)", facade.target, newWallet().address];
  assert.equal(await facade.balanceOf(await script("Purchase", ...purchase)), 42n);
});

/** Returns the middleware that MetaMask uses for a custom network. It sets no headers for us. */
function metaMask(endpoint) {
  const headers = { "content-type": "application/json" };
  const request = async (call) => (await fetch(endpoint, { method: "POST", headers, body: JSON.stringify(call) })).json();
  const network = metamask.createFetchMiddleware({ rpcService: { request } });
  const blockTracker = new PollingBlockTracker({ provider: providerFromMiddlewareV2(network) });
  const middleware = [
    metamask.createBlockRefRewriteMiddleware({ blockTracker }),
    metamask.createBlockCacheMiddleware({ blockTracker }),
    metamask.createInflightCacheMiddleware(),
    metamask.createBlockTrackerInspectorMiddleware({ blockTracker }),
    network,
  ];
  return { blockTracker, wallet: providerFromMiddlewareV2(JsonRpcEngineV2.create({ middleware }).asMiddleware()) };
}

test("a customer's MetaMask reads and pays after a stranger's payment", async (t) => {
  const account = privateKeyToAccount(KANJO_CUSTOMER_KEY);
  await pay(account.address, 10);
  const { blockTracker, wallet } = metaMask(KANJO_CUSTOMER_URL);
  t.after(() => blockTracker.destroy());
  const client = createWalletClient({ account, transport: custom(wallet, { retryCount: 0 }) }).extend(publicActions);
  const token = { abi: erc20Abi, address: facade.target };
  const balanceOf = (who) => client.readContract({ ...token, functionName: "balanceOf", args: [who] });

  // The tracker keeps this block for 20 s, and the middleware reads at it.
  const seen = Number(await blockTracker.getLatestBlock());
  assert.ok((await pay(newWallet().address, 1)).blockNumber > seen);
  assert.equal(await balanceOf(account.address), 10n);
  await assert.rejects(balanceOf(owner.address));
  const hash = await client.writeContract({ ...token, functionName: "transfer", args: [owner.address, 3n] });
  const { status, logs } = await client.getTransactionReceipt({ hash });
  assert.deepEqual([status, logs.length], ["success", 1]);
  await blockTracker.checkForLatestBlock();
  assert.equal(await balanceOf(account.address), 7n);
});

test("a customer uses an ERC-4626 vault that holds another's money", async () => {
  const vault = await deploy(owner, compile("test/Applications.sol").Vault, facade);
  const customer = newWallet(connect(KANJO_CUSTOMER_URL), KANJO_CUSTOMER_KEY);
  await pay(customer.address, 100);
  for (const holder of [owner, customer]) {
    await mined(facade.connect(holder).approve(vault, 100));
    await mined(vault.connect(holder).deposit(100, holder));
  }
  assert.equal(await vault.connect(customer).totalAssets(), 200n);
  await mined(vault.connect(customer).redeem(100, customer, customer));
  assert.equal(await facade.connect(customer).balanceOf(vault), 100n);
});

async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}

test("Ponder reads a balance at the block of each event, old and new", async (t) => {
  const payee = newWallet().address.toLowerCase();
  const { blockNumber } = await pay(payee, 1);
  await pay(payee, 2);
  const [dir, port] = [project(t, { ".": "tools/ponder" }), await freePort()];
  const options = ["--schema", "test", "--hostname", "127.0.0.1", "--port", port];
  const ponder = start(dir, [process.execPath, join(modules, ".bin/ponder"), "start", ...options], {
    CHAIN_ID: (await provider.getNetwork()).chainId,
    START_BLOCK: blockNumber,
    PONDER_TELEMETRY_DISABLED: "true",
  });
  const [log, ended] = [Promise.all([text(ponder.stdout), text(ponder.stderr)]), once(ponder, "exit")];
  async function balances(count) {
    await sleep(200);
    const rows = await fetch(`http://127.0.0.1:${port}/payments`).then((it) => it.json()).catch(() => []);
    return rows.length === count && rows.map((row) => row.balance);
  }
  try {
    assert.deepEqual(await poll(() => balances(2)), [1, 3]);
    for (const amount of [4, 8]) await pay(payee, amount);
    assert.deepEqual(await poll(() => balances(4)), [1, 3, 7, 15]);
  } catch (error) {
    log.then((output) => t.diagnostic(output.join("")));
    throw error;
  } finally {
    ponder.kill("SIGKILL");
    await Promise.all([ended, log]);
  }
});

test("answers satisfy the schemas of Ethereum's execution APIs, as MetaMask publishes them", async () => {
  const { methods, components } = createRequire(import.meta.url)("@metamask/api-specs/dist/build/openrpc.json");
  const ajv = new Ajv({ strict: false });
  const { hash, blockHash, blockNumber } = await pay(newWallet().address, 1);
  const [block, call] = [toHex(blockNumber), { to: facade.target, data: "0x18160ddd" }];
  for (const [method, ...params] of [
    ["eth_call", call, { blockHash }],
    ["eth_estimateGas", call, block],
    ["eth_feeHistory", "0x2", block, [50]],
    ["eth_getBalance", owner.address, block],
    ["eth_getBlockByHash", blockHash, true],
    ["eth_getBlockByNumber", "latest", false],
    ["eth_getBlockTransactionCountByHash", blockHash],
    ["eth_getTransactionByBlockNumberAndIndex", block, "0x0"],
    ["eth_getUncleCountByBlockNumber", block],
    ["eth_getCode", facade.target, block],
    ["eth_getLogs", { blockHash }],
    ["eth_getStorageAt", facade.target, "0x0", block],
    ["eth_getTransactionByHash", hash],
    ["eth_getTransactionCount", owner.address, block],
    ["eth_getTransactionReceipt", hash],
  ]) {
    const { schema } = methods.find(({ name }) => name === method).result;
    // This copy of the schemas is older than the field.
    const withoutTimestamps = (key, value) => (key === "blockTimestamp" ? undefined : value);
    const result = JSON.parse(JSON.stringify(await provider.send(method, params), withoutTimestamps));
    assert.ok(ajv.validate({ ...schema, components }, result), `${method}: ${ajv.errorsText()}`);
  }
});
