// The bridge contract on anvil. The tests play the ledger and its signers.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { Contract, N, ZeroAddress, concat, dataSlice, hexlify, id, sha256, toBeHex, toUtf8Bytes } from "ethers";
import { attest, newSigners, packetHash } from "./attestation.mjs";
import {
  TRANSFER_223,
  abi,
  coder,
  deploy,
  events,
  fixtures,
  mined,
  randomHex,
  range,
  reason,
  results,
  reverts,
  startAnvil,
  step,
} from "./harness.mjs";

const SUCCESS = hexlify(toUtf8Bytes('{"result":"AQ=="}'));
const FAILURE = sha256(toUtf8Bytes("UNIVERSAL_ERROR_ACKNOWLEDGEMENT"));
const MODES = ["Honest", "Fee", "Surcharge", "Lie", "Revert", "BurnGas", "ReturnBomb", "Reenter"];
const WALLET = "kjw1wec2tf5rk5gejuvyz22222g6xve3aa6h";
const [DAY, LIMIT] = [86_400, 1000];

const { HostileToken, Probe } = fixtures();
const { provider, accounts } = await startAnvil();
const [alice, bob] = accounts;
const [ledger, keys] = [id("ledger"), newSigners(3)];
const bridge = await deploy(alice, "Bridge", ledger, alice, keys, 2);
const guest = await deploy(alice, "SampleToken", "Dollar", "USD", 6, 1e6);
const guest223 = await deploy(alice, "SampleErc223Token", "Euro", "EUR", 6, 1e6);
const hostile = await deploy(alice, HostileToken);
await mined(bridge.listWrapped("JPY", "Yen", 2, LIMIT));
const mintable = ["function mint(address,uint256)", "function burn(address,uint256)"];
const yen = new Contract(await bridge.wrapped("JPY"), [...abi("TokenFacade"), ...mintable], alice);
for (const token of [guest, guest223, hostile]) await mined(bridge.listGuest(token, LIMIT));
for (const token of [guest, hostile]) await mined(token.approve(bridge, 1e6));
const timeout = (await provider.getBlock()).timestamp + 3 * DAY;
const route = coder.encode(["string", "uint64"], [WALLET, timeout]);

let snapshot;
beforeEach(async () => {
  if (snapshot) await provider.send("evm_revert", [snapshot]);
  snapshot = await provider.send("evm_snapshot", []);
});

const text = (account) => (account.target ?? account.address ?? account).toLowerCase();
const payload = (...data) => [
  "transfer",
  "transfer",
  "ics20-1",
  "application/x-solidity-abi",
  coder.encode(["(string,string,string,uint256,string)"], [[...data, ""]]),
];
const denom = (token) => (token === yen ? "JPY" : `transfer/evm-0/${text(token)}`);
const outbound = (sequence, token, to, amount) => [
  sequence,
  "evm-0",
  "kanjo-0",
  timeout,
  [payload(denom(token), WALLET, text(to), amount)],
];
const inbound = (sequence, denom, amount) => [
  sequence,
  "kanjo-0",
  "evm-0",
  BigInt(timeout),
  [payload(denom, text(alice), WALLET, amount)],
];
const signed = (batch) => attest({ ledger, bridge, signers: keys.slice(1), ...batch });
const relay = (batch, overrides = {}) => mined(bridge.connect(bob).relay(...signed(batch), overrides));
const send = (token, amount) => mined(bridge.send(token, amount, WALLET, timeout));
const setMode = (mode) => mined(hostile.setMode(MODES.indexOf(mode)));
const plain = async (result) => (await result).toArray(true);
const acknowledge = async (count, value, timedOut = false) =>
  (await plain(bridge.packets(1, count))).map((packet) => [packet[0], value, timedOut, packetHash(packet)]);
const backing = async (token) => (await token.balanceOf(bridge)) - (await bridge.listingOf(token)).unclaimed;
const outcomes = (receipt) =>
  events(receipt, bridge, "PacketReceived").map(([, outcome, why]) => ["ok", reason(why), "timeout"][outcome]);
const deliver = async (...packets) => outcomes(await relay({ packets }));

test("a ledger's token is minted, and burnt on its way back", async (t) => {
  const minted = await relay({ packets: [outbound(1, yen, alice, 100)] });
  assert.deepEqual([await yen.balanceOf(alice), await yen.decimals(), await yen.symbol()], [100n, 2n, "JPY"]);
  assert.deepEqual(await plain(bridge.acknowledgements(1, 1)), [
    [1n, SUCCESS, false, packetHash(outbound(1, yen, alice, 100))],
  ]);
  const burnt = await send(yen, 30);
  await mined(yen[TRANSFER_223](bridge, 30, route));
  for (const to of [bridge, yen]) await reverts(yen.transfer(to, 1), "ERC20InvalidReceiver");
  await reverts(send(yen, 41), "ERC20InsufficientBalance");
  await relay({ acks: await acknowledge(2, SUCCESS) });
  assert.equal(await yen.totalSupply(), 40n);
  assert.deepEqual(
    await plain(bridge.packets(1, 2)),
    [1n, 2n].map((n) => inbound(n, "transfer/kanjo-0/JPY", 30)),
  );
  assert.deepEqual(await plain(bridge.counters()), [2n, 1n, 2n]);
  await reverts(bridge.packets(2, 2), "UnknownSequence");
  await reverts(bridge.packets(0, 1), "UnknownSequence");
  await reverts(bridge.acknowledgements(2, 1), "UnknownSequence");
  const deployed = await mined(bridge.deploymentTransaction());
  t.diagnostic(`gas: deploy ${deployed.gasUsed}, mint ${minted.gasUsed}, burn ${burnt.gasUsed}`);
});

test("guest tokens are escrowed and released", async (t) => {
  const escrowed = await send(guest, 100);
  await mined(guest223[TRANSFER_223](bridge, 100, route));
  await reverts(guest223.transfer(bridge, 1), "InvalidReceiver");
  assert.deepEqual(await plain(bridge.packets(1, 2)), [
    inbound(1n, text(guest), 100),
    inbound(2n, text(guest223), 100),
  ]);
  const released = await relay({ packets: [outbound(1, guest, bob, 60)] });
  const probe = await deploy(alice, Probe);
  assert.deepEqual(await deliver(outbound(2, guest223, probe, 60)), ["ok"]);
  assert.deepEqual([await guest.balanceOf(bob), await guest223.balanceOf(probe)], [60n, 60n]);
  assert.deepEqual([await backing(guest), await backing(guest223)], [40n, 40n]);
  t.diagnostic(`gas: escrow ${escrowed.gasUsed}, release ${released.gasUsed}`);
});

test("errors and timeouts refund once, even while the token is paused", async () => {
  await deliver(outbound(1, yen, alice, 100));
  for (const token of [yen, guest]) await send(token, 100);
  await mined(bridge.listGuest(guest, 0));
  for (const _ of range(2)) await relay({ acks: await acknowledge(2, FAILURE, true) });
  assert.deepEqual([await yen.balanceOf(alice), await guest.balanceOf(alice)], [100n, 1_000_000n]);
});

test("a packet that arrives at its timeout has no effect", async () => {
  await provider.send("evm_setNextBlockTimestamp", [timeout]);
  const packets = [outbound(1, yen, bob, 1), outbound(2, yen, bob, 2).with(3, timeout + 1)];
  assert.deepEqual(outcomes(await relay({ packets }, { gasLimit: 1e6 })), ["timeout", "ok"]);
  assert.deepEqual(await plain(bridge.acknowledgements(1, 1)), [[1n, FAILURE, true, packetHash(packets[0])]]);
  assert.equal(await yen.totalSupply(), 2n);
});

test("replays are skipped, and gaps and oversized batches are refused", async () => {
  const packets = range(17).map((i) => outbound(i + 1, yen, bob, 1));
  for (const count of [1, 1, 2]) await deliver(...packets.slice(0, count));
  assert.equal(await yen.totalSupply(), 2n);
  await reverts(deliver(packets[3]), "SequenceGap");
  await reverts(relay({ packets }), "BatchTooLarge");
  await reverts(relay({ acks: [[1, FAILURE, false, id("a")]] }), "UnknownSequence");
  await reverts(relay({ acks: [[2, FAILURE, false, id("a")]] }), "SequenceGap");
});

test("the acknowledgement of an erased deposit does not close the one that took its number", async () => {
  const before = await provider.send("evm_snapshot", []);
  await send(guest, 1);
  const erased = [await acknowledge(1, SUCCESS), await acknowledge(1, FAILURE)];
  await provider.send("evm_revert", [before]);
  await send(guest, 500);
  for (const acks of erased) await reverts(relay({ acks }), "WrongPacket");
});

test("a halt stops deposits, and each epoch voids the attestations before it", async () => {
  const packets = [outbound(1, yen, bob, 1)];
  await relay({ epoch: 1 });
  await reverts(send(guest, 1), "Halted");
  await reverts(guest223[TRANSFER_223](bridge, 1, route), "Halted");
  await reverts(relay({ packets }), "StaleEpoch");
  await relay({ epoch: 2, packets });
  await reverts(relay({ epoch: 1 }), "StaleEpoch");
  await send(guest, 1);
  await relay({ epoch: 2n ** 64n - 1n });
  await mined(bridge.setEpoch(2));
  await relay({ epoch: 2 });
  assert.deepEqual(await plain(bridge.counters()), [1n, 1n, 0n]);
});

test("an attestation holds for one batch, chain, contract, ledger and direction", async () => {
  for (const other of [{ chain: 1 }, { bridge: guest }, { ledger: id("other") }, { direction: "inbound" }]) {
    await reverts(relay(other), "UnknownSigner");
  }
  await reverts(bridge.relay(signed({ height: 1 })[0], signed({})[1]), "UnknownSigner");
});

test("only enough distinct, current signers can attest", async () => {
  await reverts(relay({ signers: [keys[0]] }), "TooFewSignatures");
  await reverts(relay({ signers: [keys[0], keys[0]] }), "UnorderedSigner");
  await reverts(relay({ signers: [keys[1], keys[0]] }), "UnorderedSigner");
  const [batch, signatures] = signed({});
  await reverts(bridge.verify(batch, `${signatures}00`), "MalformedSignatures");
  const highS = toBeHex(N - BigInt(dataSlice(signatures, 32, 64)), 32);
  await reverts(
    bridge.verify(batch, concat([dataSlice(signatures, 0, 32), highS, dataSlice(signatures, 64)])),
    "ECDSAInvalidSignatureS",
  );
  const next = newSigners(2);
  for (const set of [[], next.slice(1), next.toReversed(), [next[0], next[0]], [ZeroAddress, next[0]], newSigners(4)]) {
    await reverts(bridge.setSigners(set, 2), "InvalidSigners");
  }
  await reverts(bridge.setSigners(newSigners(17), 17), "InvalidSigners");
  await mined(bridge.setSigners(next, 2));
  assert.deepEqual(await plain(bridge.signers()), [next.map((key) => key.address), 2n]);
  await reverts(relay({}), "UnknownSigner");
  await relay({ signers: next });
});

test("privileged functions check their caller", async () => {
  const [stranger, denied] = [bridge.connect(bob), "OwnableUnauthorizedAccount"];
  await reverts(stranger.setSigners(keys, 2), denied);
  await reverts(stranger.setAnchor(guest), denied);
  await reverts(stranger.listGuest(guest, 1), denied);
  await reverts(stranger.listWrapped("A", "A", 0, 1), denied);
  await reverts(bridge.deliver(outbound(1, yen, bob, 1)), "NotSelf");
  await reverts(bridge.pay(yen, bob, 1), "NotSelf");
  await reverts(stranger.setEpoch(2), denied);
  for (const name of ["mint", "burn"]) await reverts(yen[name](bob, 1), id("NotBridge()").slice(0, 10));
  for (const token of [yen, bob, bridge]) await reverts(bridge.listGuest(token, 1), "InvalidContract");
  await mined(bridge.setAnchor(guest));
  await reverts(bridge.setAnchor(guest), "AnchorAlreadySet");
});

test("an invalid transfer is not sent", async () => {
  for (const to of ["", "a b", "é", "a".repeat(65)])
    await reverts(bridge.send(guest, 1, to, timeout), "InvalidReceiver");
  for (const days of [-3, 5]) await reverts(bridge.send(guest, 1, WALLET, timeout + days * DAY), "InvalidTimeout");
  for (const amount of [0, 2n ** 128n]) await reverts(send(guest, amount), "InvalidAmount");
  await reverts(send(bob, 1), "UnlistedToken");
  await reverts(bridge.tokenReceived(alice, 1, route), "UnlistedToken");
});

test("each direction has a rate limit that refills evenly", async () => {
  assert.deepEqual(await deliver(outbound(1, yen, alice, LIMIT), outbound(2, yen, alice, 50)), [
    "ok",
    "RateLimitExceeded",
  ]);
  await send(yen, LIMIT);
  await relay({ acks: await acknowledge(1, FAILURE) });
  await mined(bridge.listWrapped("JPY", "Yen", 2, LIMIT));
  await reverts(send(yen, 50), "RateLimitExceeded");
  await provider.send("evm_mine", [(await provider.getBlock()).timestamp + DAY / 2]);
  await reverts(send(yen, 550), "RateLimitExceeded");
  await send(yen, 450);
  await mined(bridge.listWrapped("JPY", "Yen", 2, 0));
  assert.deepEqual(await plain(bridge.available(yen)), [0n, 0n]);
});

test("no packet blocks the channel", async () => {
  const good = outbound(0, yen, bob, 1);
  const cases = [
    ["UnlistedToken", outbound(0, bob, bob, 1)],
    ["UnlistedToken", outbound(0, yen.target, bob, 1)],
    ["InsufficientEscrow", outbound(0, guest, bob, 1)],
    ...[ZeroAddress, bridge, "", `0x${"g".repeat(40)}`].map((to) => ["InvalidReceiver", outbound(0, yen, to, 1)]),
    ...[yen, guest].map((token) => ["InvalidReceiver", outbound(0, yen, token, 1)]),
    ...[0, 2n ** 128n].map((amount) => ["InvalidAmount", outbound(0, yen, bob, amount)]),
    ["MalformedPacket", good.with(1, "kanjo-0")],
    ["MalformedPacket", good.with(4, [])],
    ["MalformedPacket", good.with(4, [good[4][0].with(2, "ics20-2")])],
    ["0x00000000", good.with(4, [good[4][0].with(4, "0xff")])],
    ["ok", good],
  ];
  const packets = cases.map(([, packet], i) => packet.with(0, i + 1));
  assert.deepEqual(
    outcomes(await relay({ packets }, { gasLimit: 8e6 })),
    cases.map(([expected]) => expected),
  );
  assert.deepEqual(await plain(bridge.acknowledgements(1, 1)), [[1n, FAILURE, false, packetHash(packets[0])]]);
});

test("a relayer cannot force a refusal by withholding gas", async () => {
  const batch = signed({ packets: [outbound(1, yen, bob, 1)] });
  for (const gasLimit of [100_000, 450_000])
    await reverts(bridge.relay.staticCall(...batch, { gasLimit }), "InsufficientGas");
});

test("a deposit counts only if all of it arrives", async () => {
  await send(hostile, 100);
  for (const mode of ["Fee", "Lie"]) {
    await setMode(mode);
    await reverts(send(hostile, 10), "BalanceMismatch");
  }
  const receipt = await mined(hostile.run([step(bridge, "tokenReceived", [bob.address, 1, route])], { gasLimit: 1e6 }));
  assert.deepEqual(results(receipt, hostile), ["BalanceMismatch"]);
});

for (const mode of MODES.slice(1, -1)) {
  test(`a hostile token (${mode}) ends in an error acknowledgement and a claim`, async () => {
    for (const token of [hostile, hostile, guest]) await send(token, 100);
    const simulate = () => reverts(bridge.tryPayout.staticCall(hostile, bob, 10), "PayoutPossible");
    await simulate();
    await setMode(mode);
    await assert.rejects(simulate());
    const packets = [outbound(1, hostile, bob, 10), outbound(2, guest, bob, 10)];
    await relay({ acks: await acknowledge(1, FAILURE), packets });
    assert.deepEqual(
      (await plain(bridge.acknowledgements(1, 2))).map((ack) => ack[1]),
      [FAILURE, SUCCESS],
    );
    assert.deepEqual([await backing(hostile), await backing(guest)], [100n, 90n]);
    if (mode !== "Fee") await setMode("Honest");
    assert.deepEqual(await deliver(outbound(3, hostile, bob, 101)), ["InsufficientEscrow"]);
    await mined(bridge.claim(hostile, bob));
    await reverts(bridge.claim(hostile, bob), "NothingToClaim");
    assert.deepEqual(
      [await hostile.balanceOf(bob), await backing(hostile)],
      [mode === "Fee" ? 99n : 100n, 100n],
    );
  });
}

test("a token cannot re-enter the bridge", async () => {
  for (const action of [() => send(hostile, 10), () => relay({ packets: [outbound(1, hostile, bob, 10)] })]) {
    await setMode("Reenter");
    assert.deepEqual(results(await action(), hostile), Array(4).fill("ReentrancyGuardReentrantCall"));
  }
});

test("a full batch of gas-burning transfers with 16 signatures fits in 16 million gas", async (t) => {
  const signers = newSigners(16);
  await mined(bridge.setSigners(signers, 16));
  await mined(hostile.transfer(bridge, 17));
  await mined(
    hostile.run(
      range(17).map(() => step(bridge, "tokenReceived", [randomHex(20), 1, route])),
      { gasLimit: 8e6 },
    ),
  );
  await setMode("BurnGas");
  const acks = await acknowledge(16, FAILURE);
  const packets = range(16).map((i) => outbound(i + 1, hostile, bob, 1));
  const { gasUsed } = await relay({ signers, acks, packets }, { gasLimit: 16e6 });
  assert.deepEqual(await plain(bridge.counters()), [17n, 16n, 16n]);
  t.diagnostic(`gas: ${gasUsed}`);
});
