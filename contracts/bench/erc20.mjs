// Benchmark: ERC-20 throughput on anvil and on a ledger, and the latency of worst-case transactions.
import assert from "node:assert/strict";
import { parseArgs } from "node:util";
import { deploy, ledgerEnvironment, newWallet, poll, range, startAnvil } from "../test/harness.mjs";
import { workloads } from "./workloads.mjs";

const BATCH_REQUESTS_MAX = 100;
const option = (value) => ({ type: "string", default: value });
const { values } = parseArgs({
  options: { senders: option("400"), rounds: option("10"), samples: option("3"), json: { type: "boolean" } },
});
const [senders, rounds, samples] = [values.senders, values.rounds, values.samples].map(Number);

const chunks = (list, size) => range(Math.ceil(list.length / size)).map((i) => list.slice(i * size, (i + 1) * size));

/** Calls a method once for each argument, in one JSON-RPC batch. */
async function batch(url, method, args) {
  const body = JSON.stringify(args.map((arg, id) => ({ jsonrpc: "2.0", id, method, params: [arg] })));
  const response = await fetch(url, { method: "POST", headers: { "content-type": "application/json" }, body });
  if (!response.ok) assert.fail(`${method}: ${response.status} ${await response.text()}`);
  const answers = (await response.json()).sort((a, b) => a.id - b.id);
  return answers.map(({ result, error }) => (error ? assert.fail(`${method}: ${error.message}`) : result));
}

/** Sends signed transactions and returns their receipts. */
async function submit(url, signed) {
  let hashes = await batch(url, "eth_sendRawTransaction", signed);
  const receipts = [];
  return poll(async () => {
    const found = await batch(url, "eth_getTransactionReceipt", hashes);
    receipts.push(...found.filter(Boolean));
    hashes = hashes.filter((_, i) => !found[i]);
    return hashes.length === 0 && receipts;
  });
}

/** Measures transfers. Groups of 100 senders run concurrently, and each sends one batch a round. */
async function throughput({ url, provider, owner }, token) {
  const { chainId } = await provider.getNetwork();
  const sign = (wallet, nonce, to, amount) => {
    const data = token.interface.encodeFunctionData("transfer(address,uint256)", [to.address, amount]);
    return wallet.signTransaction({ type: 0, chainId, nonce, gasLimit: 70_000, to: token.target, data });
  };
  const submitAll = async (batches) => {
    for (const signed of batches) assert.ok((await submit(url, signed)).every(({ status }) => status === "0x1"));
  };
  const [wallets, first] = [range(senders).map(() => newWallet()), await owner.getNonce()];
  await submitAll(chunks(await Promise.all(wallets.map((to, i) => sign(owner, first + i, to, rounds + 1))), 10));
  const groups = [];
  for (const group of chunks(wallets, BATCH_REQUESTS_MAX)) {
    const round = (nonce) => Promise.all(group.map((wallet, i) => sign(wallet, nonce, group.at(i - 1), 1)));
    groups.push(await Promise.all(range(rounds).map(round)));
    // Let the HTTP client notice connections that closed during the signing.
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  const start = performance.now();
  await Promise.all(groups.map(submitAll));
  return {
    transfers: senders * rounds,
    per_second: Math.round((senders * rounds * 1000) / (performance.now() - start)),
  };
}

/** Measures the time from sending a deployment until its receipt is read. */
async function latency({ url, provider }, data) {
  const { chainId } = await provider.getNetwork();
  const times = [];
  let receipt;
  for (const _ of range(samples)) {
    const signed = await newWallet().signTransaction({ type: 0, chainId, gasLimit: 8_000_000, data });
    const start = performance.now();
    [receipt] = await submit(url, [signed]);
    times.push(Math.round(performance.now() - start));
  }
  times.sort((a, b) => a - b);
  return {
    median_ms: times[samples >> 1],
    max_ms: times.at(-1),
    gas: Number(receipt.gasUsed),
    status: Number(receipt.status),
  };
}

const kanjo = ledgerEnvironment();
const anvil = await startAnvil("--base-fee=0", "--gas-price=0", "--disable-min-priority-fee", "--gas-limit=1000000000");
anvil.owner = newWallet(anvil.provider);
const report = { throughput: {}, worst_case: {} };
if (rounds > 0) {
  for (const [name, chain] of Object.entries({ anvil, kanjo })) {
    const token = await deploy(chain.owner, "SampleToken", "Sample", "SMP", 2, 1e12);
    report.throughput[`${name} SampleToken`] = await throughput(chain, token);
  }
  report.throughput["kanjo facade"] = await throughput(kanjo, kanjo.facade);
}
if (samples > 0) {
  for (const [name, code] of Object.entries(await workloads(kanjo.provider)))
    report.worst_case[name] = await latency(kanjo, code);
}
if (values.json) console.log(JSON.stringify(report));
else Object.values(report).forEach((table) => console.table(table));
