// Unmodified Ethereum tools, the facade and attacks, against a running ledger (see README.md).
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { Contract, Interface, MaxUint256, WebSocketProvider, ZeroAddress, getBytes, id, keccak256 } from "ethers";
import { createWalletClient, http, publicActions } from "viem";
import { privateKeyToAccount } from "viem/accounts";
import { compile, read, root } from "../scripts/compiler.mjs";
import {
  CALL,
  CALLCODE,
  DELEGATECALL,
  PRECOMPILE,
  STATICCALL,
  TRANSFER_223,
  abi,
  artifact,
  coder,
  deploy,
  events,
  fixtures,
  foundry,
  ledgerEnvironment,
  mined,
  newWallet,
  poll,
  randomHex,
  range,
  results,
  reverts,
  step,
} from "./harness.mjs";

// A probe ignores failed calls, so an estimate could starve them.
const ALL_GAS = { gasLimit: 8_000_000 };

const { Probe } = fixtures();
const { url, provider, owner, facade } = ledgerEnvironment();
const { chainId } = await provider.getNetwork();
const precompile = new Contract(PRECOMPILE, ["function pay(address,address,uint256)"], owner);
const sample = await deploy(owner, "SampleToken", "Sample", "SMP", 2, 1e6);
const supply = await facade.totalSupply();

const newAddress = () => newWallet().address;
const balances = (...accounts) => Promise.all(accounts.map((account) => facade.balanceOf(account)));
const pay = (to, amount, opcode) => step(facade, "transfer(address,uint256)", [to, amount], opcode);
const callback = (steps) => coder.encode(["(uint8,address,bytes)[]"], [steps]);
const run = async (probe, steps) => results(await mined(probe.run(steps, ALL_GAS)), probe);
const sendRaw = (raw) => provider.send("eth_sendRawTransaction", [raw]);
const signPayment = (wallet, to, fields) =>
  wallet.signTransaction({ type: 0, chainId, gasLimit: 200_000, to: facade.target, data: pay(to, 1)[2], ...fields });

async function funded(account, amount) {
  await mined(facade.transfer(account, amount));
  return account;
}

async function tool(name, ...args) {
  const options = { env: { ...process.env, ETH_RPC_URL: url, NO_PROXY: "*" }, timeout: 120_000 };
  return (await promisify(execFile)(foundry(name), args, options)).stdout.trim();
}

test("ethers sends all three transaction types, which are final at the first receipt", async () => {
  const to = newAddress();
  for (const type of [0, 1, 2]) {
    const accessList = type === 0 ? null : [{ address: facade.target, storageKeys: [id("slot")] }];
    // ethers takes a base fee of zero for a chain without EIP-1559, and suggests no fees for type 2.
    const fees = type === 2 ? { maxFeePerGas: 0, maxPriorityFeePerGas: 0 } : {};
    const sent = await facade["transfer(address,uint256)"](to, 5, { type, accessList, ...fees });
    const receipt = await provider.getTransactionReceipt(sent.hash);
    assert.deepEqual([receipt.status, receipt.type, receipt.from], [1, type, owner.address]);
    assert.equal((await sent.wait()).blockHash, receipt.blockHash);
    assert.deepEqual(events(receipt, facade, "Transfer"), [[owner.address, to, 5n]]);
    const stored = await provider.getTransaction(sent.hash);
    assert.deepEqual([stored.data, stored.nonce, stored.signature.r], [sent.data, sent.nonce, sent.signature.r]);
    assert.ok((await provider.getBlock(receipt.blockHash)).transactions.includes(sent.hash));
    assert.ok((await provider.getBlock("finalized")).number >= receipt.blockNumber);
  }
  assert.deepEqual(await balances(to), [15n]);
  assert.equal(await provider.getCode(facade), `0x${read("artifacts/TokenFacade.runtime.hex")}`);
});

test("ethers gets estimates and revert reasons, and a revert uses its nonce", async () => {
  const [poor, to] = [newWallet(provider), newAddress()];
  const gasLimit = await sample.transfer.estimateGas(to, 1);
  assert.ok(gasLimit < 2n * (await mined(sample.transfer(to, 1, { gasLimit }))).gasUsed);
  for (const token of [sample, facade]) {
    const { transfer } = new Contract(token.target, abi("SampleToken"), poor);
    await reverts(transfer.staticCall(to, 1), "ERC20InsufficientBalance");
    await reverts(transfer.estimateGas(to, 1), "ERC20InsufficientBalance");
    await mined(transfer(to, 1, { gasLimit: 200_000 }), 0);
  }
  assert.equal(await poor.getNonce(), 2);
});

test("logs are filtered by address, topic and block", async () => {
  const [a, b] = [newAddress(), newAddress()];
  const first = await mined(sample.transfer(a, 1));
  const second = await mined(sample.transfer(b, 2));
  const third = await mined(facade.transfer(a, 3));
  const topics = (to) => sample.interface.encodeFilterTopics("Transfer", [null, to]);
  const amounts = async (filter) => (await provider.getLogs(filter)).map((log) => Number(log.data));
  const fromBlock = first.blockNumber;
  assert.deepEqual(await amounts({ fromBlock, topics: topics(a) }), [1, 3]);
  assert.deepEqual(await amounts({ fromBlock, topics: topics([a, b]), address: sample.target }), [1, 2]);
  assert.deepEqual(await amounts({ fromBlock, toBlock: second.blockNumber, topics: topics(a) }), [1]);
  assert.deepEqual(await amounts({ blockHash: third.blockHash, topics: topics(a) }), [3]);
});

test("ethers waits for confirmations on an idle ledger, and reads at an old block", async () => {
  const to = newAddress();
  const { blockNumber } = await (await sample.transfer(to, 1)).wait(5, 60_000);
  const balanceAt = (blockTag) => sample.balanceOf(to, { blockTag });
  assert.deepEqual([await balanceAt(blockNumber - 1), await balanceAt(blockNumber)], [0n, 1n]);
});

test("ethers receives an event over a WebSocket", async (t) => {
  const [socket, to] = [new WebSocketProvider(url.replace("http", "ws")), newAddress()];
  t.after(() => socket.destroy());
  const amounts = [];
  await sample.connect(socket).on(sample.filters.Transfer(null, to), ({ args }) => amounts.push(args.value));
  // ethers does not tell when its subscription has begun.
  await poll(async () => (await mined(sample.transfer(to, 2))) && amounts.length > 0);
  assert.equal(amounts[0], 2n);
});

test("viem deploys, calls, decodes errors and polls a filter", async () => {
  const account = privateKeyToAccount(randomHex(32));
  const client = createWalletClient({
    account,
    chain: { id: Number(chainId) },
    transport: http(url),
    pollingInterval: 50,
  }).extend(publicActions);
  const { abi, code } = artifact("SampleToken");
  const wait = async (hash) => client.waitForTransactionReceipt({ hash: await hash });
  const { contractAddress: address } = await wait(
    client.deployContract({ abi, bytecode: `0x${code}`, args: ["Viem", "V", 0, 10n] }),
  );
  const to = newAddress();
  const filter = await client.createContractEventFilter({ abi, address, eventName: "Transfer", args: { to } });
  const transfer = { abi, address, functionName: "transfer", args: [to, 7n] };
  assert.equal((await wait(client.writeContract(transfer))).status, "success");
  assert.equal(await client.readContract({ abi, address, functionName: "balanceOf", args: [to] }), 7n);
  await assert.rejects(client.simulateContract(transfer), /ERC20InsufficientBalance/);
  assert.deepEqual(
    (await client.getFilterChanges({ filter })).map((log) => log.args.value),
    [7n],
  );
  assert.deepEqual(await client.getFilterChanges({ filter }), []);
  assert.equal(await client.uninstallFilter({ filter }), true);
});

test("cast pays, calls, estimates and reads logs", async () => {
  const to = newAddress();
  const transfer = [facade.target, "transfer(address,uint256)", to, "9"];
  assert.ok(Number(await tool("cast", "estimate", "--from", owner.address, ...transfer)) > 21_000);
  const receipt = JSON.parse(await tool("cast", "send", "--json", "--private-key", owner.privateKey, ...transfer));
  assert.equal(await tool("cast", "call", facade.target, "balanceOf(address)(uint256)", to), "9");
  const logs = await tool("cast", "logs", "--from-block", `${Number(receipt.blockNumber)}`, "--address", facade.target);
  assert.ok(logs.includes(receipt.transactionHash));
  await assert.rejects(tool("cast", "call", "--from", newAddress(), ...transfer), /e450d38c|ERC20InsufficientBalance/);
});

test("forge create compiles and deploys", async (t) => {
  const project = mkdtempSync(join(tmpdir(), "kanjo-forge-"));
  t.after(() => rmSync(project, { recursive: true }));
  for (const file of ["examples/Escrow.sol", "src/IKanjoToken.sol"]) cpSync(join(root, file), join(project, file));
  const output = await tool(
    "forge",
    ...["create", "examples/Escrow.sol:Escrow", "--root", project, "--use", join(root, "scripts/solc.mjs")],
    ...["--offline", "--broadcast", "--json", "--rpc-url", url, "--private-key", randomHex(32)],
    ...["--constructor-args", facade.target, newAddress(), newAddress(), "42", "0"],
  );
  assert.equal(await new Contract(JSON.parse(output).deployedTo, abi("Escrow"), provider).amount(), 42n);
});

test("concurrent transactions run in the order of their nonces", async () => {
  const [wallet, to] = [await funded(newWallet(provider), 5), newAddress()];
  const signed = await Promise.all([3, 1, 4, 2, 0].map((nonce) => signPayment(wallet, to, { nonce })));
  await Promise.all(signed.map((raw) => mined(provider.broadcastTransaction(raw))));
  assert.deepEqual(await balances(wallet, to), [0n, 5n]);
});

test("replays, other chain ids, unprotected signatures and ether move nothing", async () => {
  const [wallet, to] = [await funded(newWallet(provider), 9), newAddress()];
  const first = await signPayment(wallet, to, { nonce: 0 });
  await mined(provider.broadcastTransaction(first));
  // A node may answer a resubmission with its hash or with an error.
  await sendRaw(first).catch(() => {});
  for (const fields of [{ nonce: 0, type: 2 }, { chainId: chainId + 1n }, { value: 1 }, { chainId: 0 }]) {
    const raw = await signPayment(wallet, to, { nonce: 1, ...fields });
    await assert.rejects(sendRaw(raw), `accepted with ${Object.entries(fields)}`);
    assert.equal(await provider.getTransactionReceipt(keccak256(raw)), null);
  }
  assert.deepEqual([await wallet.getNonce(), ...(await balances(wallet, to))], [1, 8n, 1n]);
});

test("the facade behaves as OpenZeppelin's ERC-20 on random sequences", async () => {
  const actors = await Promise.all(range(3).map(() => deploy(newWallet(provider), Probe)));
  for (const token of [sample, facade]) await mined(token.transfer(actors[0], 300));
  const parties = [...actors, ...actors].map((actor) => actor.target).concat(ZeroAddress);
  const amounts = [0, 1, 2, 3, 7, 10, 20, 50, 100, 300, 2n ** 128n, MaxUint256];
  /** Returns a random call by an actor, and then reads of the state that it can change. */
  function randomStep(token, seed) {
    const bytes = [...getBytes(id(seed))];
    const pick = (list) => list[bytes.pop() % list.length];
    const [actor, from, to, amount] = [actors, parties, parties, amounts].map(pick);
    const call = pick([
      step(token, "transfer(address,uint256)", [to, amount]),
      step(token, "approve", [to, pick([amount, 100, MaxUint256])]),
      step(token, "transferFrom", [from, to, amount]),
    ]);
    return [
      step(actor, pick([...Array(7).fill("run"), "runAndRevert"]), [[call]]),
      ...actors.map(({ target }) => step(token, "balanceOf", [target])),
      step(token, "allowance", [from, actor.target]),
      step(token, "allowance", [actor.target, to]),
    ];
  }
  for (const round of range(10)) {
    const trace = async (token) => {
      const steps = range(15).flatMap((i) => randomStep(token, `${round}/${i}`));
      const { logs } = await mined(actors[0].run(steps, ALL_GAS));
      return logs.map((log) => [
        round,
        log.address.toLowerCase() === token.target.toLowerCase(),
        ...log.topics,
        log.data,
      ]);
    };
    assert.deepEqual(await trace(facade), await trace(sample));
  }
});

test("the facade has exactly the functions and events of IKanjoToken", () => {
  const members = (entries) =>
    new Interface(entries)
      .format(true)
      .filter((line) => /^(function|event)/.test(line))
      .sort();
  assert.deepEqual(members(abi("TokenFacade")), members(compile("src/IKanjoToken.sol").IKanjoToken.abi));
});

test("an ERC-223 transfer needs a receiving contract's consent", async () => {
  const [probe, to, transfer] = [await deploy(owner, Probe), newAddress(), facade[TRANSFER_223]];
  const receipt = await mined(transfer(probe, 5, "0x01"));
  const event = [owner.address, probe.target, 5n];
  assert.deepEqual(events(receipt, facade, "Transfer"), [event, [...event, "0x01"]]);
  assert.deepEqual(events(receipt, probe, "Received")[0].slice(1), [owner.address, 5n]);
  await mined(transfer(to, 5, "0x"));
  for (const receiver of [probe, sample]) await reverts(transfer(receiver, 5, "0xdeadbeef"), "ERC223InvalidReceiver");
  await reverts(transfer(facade, 5, "0x"), "unknown_target_wallet");
  await mined(transfer(probe, 5, "0xdeadbeef", ALL_GAS), 0);
  assert.deepEqual(await balances(probe, to), [5n, 5n]);
});

test("an escrow is released or refunded, once", async () => {
  const [seller, arbiter] = [newWallet(provider), newWallet(provider)];
  const [before] = await balances(owner);
  const sale = await deploy(owner, "Escrow", facade, seller, arbiter, 100, 2 ** 40);
  await mined(facade.approve(sale, 100));
  await mined(sale.fund());
  await reverts(sale.refund(), "NotPermitted");
  await reverts(sale.connect(seller).release(), "NotPermitted");
  await mined(sale.connect(arbiter).release());
  await reverts(sale.connect(arbiter).refund(), "WrongState");
  const overdue = await deploy(owner, "Escrow", facade, seller, arbiter, 100, 0);
  await reverts(facade[TRANSFER_223](overdue, 99, "0x"), "WrongPayment");
  await mined(facade[TRANSFER_223](overdue, 100, "0x"));
  await mined(overdue.refund());
  assert.deepEqual(await balances(owner, seller, sale, overdue), [before - 100n, 100n, 0n, 0n]);
});

test("only a plain call by the facade can pay through the precompile", async () => {
  const [probe, thief] = [await funded(await deploy(owner, Probe), 10), newAddress()];
  const attacks = [
    ...[CALL, CALLCODE, DELEGATECALL, STATICCALL].map((opcode) =>
      step(precompile, "pay", [owner.address, thief, 1], opcode),
    ),
    ...[CALLCODE, DELEGATECALL, STATICCALL].map((opcode) => pay(thief, 1, opcode)),
  ];
  const refusals = attacks.map(() => "not_permitted");
  await reverts(precompile.pay(owner, thief, 1), "not_permitted");
  assert.deepEqual(await run(probe, attacks), refusals);
  // In this callback, DELEGATECALL presents the facade as the caller.
  assert.deepEqual(results(await mined(facade[TRANSFER_223](probe, 1, callback(attacks), ALL_GAS)), probe), refusals);
  assert.deepEqual(await balances(probe, thief), [11n, 0n]);
});

test("re-entrancy through tokenReceived spends money once", async () => {
  const [probe, to] = [await deploy(owner, Probe), newAddress()];
  const steps = [pay(to, 10), pay(to, 10), step(facade, "transferFrom", [owner.address, to, 10])];
  const receipt = await mined(facade[TRANSFER_223](probe, 10, callback(steps), ALL_GAS));
  assert.deepEqual(results(receipt, probe), ["ok", "ERC20InsufficientBalance", "ERC20InsufficientAllowance"]);
  assert.deepEqual(await balances(probe, to), [0n, 10n]);
});

test("a reverted frame undoes only its own payments", async () => {
  const [probe, a, b] = [await funded(await deploy(owner, Probe), 10), newAddress(), newAddress()];
  const undone = step(probe, "runAndRevert", [[pay(b, 2), step(probe, "run", [[pay(a, 3)]])]]);
  assert.deepEqual(await run(probe, [pay(a, 1), undone, pay(a, 4), undone]), ["ok", "undone", "ok", "undone"]);
  await reverts(probe.runAndRevert([pay(b, 1)]), "undone");
  assert.deepEqual(await balances(probe, a, b), [5n, 5n, 0n]);
});

for (const [name, data] of Object.entries({
  "an endless loop": "0x5b5f56", // JUMPDEST; JUMP(0)
  "a memory bomb": "0x5f63ffffffff52", // MSTORE(2^32 - 1, 0)
  "a storage bomb": "0x5b5a5a555f56", // JUMPDEST; SSTORE(GAS, GAS); JUMP(0)
  "a log bomb": "0x620500005fa0", // LOG0(0, 320 KiB), which the gas would pay for
})) {
  test(`${name} fails and uses its nonce`, async () => {
    const wallet = newWallet(provider);
    const { logs } = await mined(wallet.sendTransaction({ data, ...ALL_GAS }), 0);
    assert.deepEqual([logs.length, await wallet.getNonce()], [0, 1]);
  });
}

test("after the attacks, the ledger still pays and the supply is unchanged", async () => {
  assert.deepEqual(await balances(await funded(newAddress(), 1)), [1n]);
  assert.equal(await facade.totalSupply(), supply);
});
