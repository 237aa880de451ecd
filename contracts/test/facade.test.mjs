// Fees and orders, which the plain token of the ledger tests lacks, on a model of the precompile.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Contract, Interface, getAddress } from "ethers";
import { compile, read } from "../scripts/compiler.mjs";
import { PRECOMPILE, abi, deploy, events, fixtures, mined, reverts, startAnvil } from "./harness.mjs";

const { MockLedger } = fixtures();
const { provider, accounts } = await startAnvil();
const [alice, bob, carol] = accounts;
const ledger = new Contract(PRECOMPILE, MockLedger.abi, alice);
const token = new Contract(`${PRECOMPILE.slice(0, -1)}1`, abi("TokenFacade"), alice);
await provider.send("anvil_setCode", [ledger.target, `0x${MockLedger.runtime}`]);
await provider.send("anvil_setCode", [token.target, `0x${read("artifacts/TokenFacade.runtime.hex")}`]);
await mined(ledger.setUp(alice, 1e6, 3));

test("the facade has exactly the functions and events of IKanjoToken", async () => {
  const members = (entries) =>
    new Interface(entries)
      .format(true)
      .filter((line) => /^(function|event)/.test(line))
      .sort();
  assert.deepEqual(members(abi("TokenFacade")), members(compile("src/IKanjoToken.sol").IKanjoToken.abi));
  const described = await Promise.all([token.name(), token.symbol(), token.decimals(), token.totalSupply()]);
  assert.deepEqual(described, ["Yen", "JPY", 2n, 1_000_000n]);
});

test("a fee has its own event and counts against the allowance", async () => {
  await mined(token.approve(bob, 103));
  await reverts(token.connect(bob).transferFrom(alice, carol, 101), "ERC20InsufficientAllowance");
  const receipt = await mined(token.connect(bob).transferFrom(alice, carol, 100));
  assert.deepEqual(events(receipt, token, "Transfer"), [
    [alice.address, carol.address, 100n],
    [alice.address, getAddress(PRECOMPILE), 3n],
  ]);
  assert.equal(await token.allowance(alice, bob), 0n);
});

test("a fee does not lock money in an escrow", async () => {
  const escrow = await deploy(alice, "Escrow", token, bob, carol, 100, 0);
  await mined(token.approve(escrow, 103));
  await mined(escrow.fund());
  await reverts(escrow.withdraw(97), "WrongState");
  assert.equal(events(await mined(escrow.release()), escrow, "PayoutDeferred").length, 1);
  await reverts(escrow.withdraw(97), "NotPermitted");
  await mined(escrow.connect(bob).withdraw(97));
  assert.deepEqual([await token.balanceOf(escrow), await token.balanceOf(bob)], [0n, 97n]);
});

test("goods change owner only when the ordered payment settles", async () => {
  const payment = await deploy(alice, "ConditionalPayment", token, bob, carol, 100, 5);
  await reverts(payment.confirm(), "NotPermitted");
  for (const [status, event, detail, state, owner] of [
    [3, "Refused", "insufficient_funds", 0n, bob],
    [2, "Paid", 3n, 2n, alice],
  ]) {
    await reverts(payment.connect(carol).confirm(), "ERC20InsufficientAllowance");
    await mined(token.approve(payment, 105));
    const [[order]] = events(await mined(payment.connect(carol).confirm()), token, "Ordered");
    assert.equal(await token.allowance(alice, payment), 0n);
    await reverts(payment.connect(carol).confirm(), "WrongState");
    await reverts(payment.finish(), "OrderInFlight");
    await mined(ledger.setStatus(status));
    assert.deepEqual(events(await mined(payment.finish()), payment, event), [[order, detail]]);
    assert.deepEqual([await payment.state(), await payment.owner()], [state, owner.address]);
  }
});
