// Unmodified vaults and pools over a token with a fee, against a running ledger (see README.md).
import assert from "node:assert/strict";
import { test } from "node:test";
import { Contract, MaxUint256, Signature } from "ethers";
import { compile, read } from "../scripts/compiler.mjs";
import { deploy, ledgerEnvironment, mined, newWallet, range } from "./harness.mjs";

const { Vault, PoolClient } = compile("test/Applications.sol");
const { provider, owner, facade } = ledgerEnvironment();
const sample = await deploy(owner, "SampleToken", "Sample", "SMP", 0, 1e6);
const tokens = [facade, sample].sort((a, b) => (BigInt(a.target) < BigInt(b.target) ? -1 : 1));
const transfer = (token, to, amount) => mined(token["transfer(address,uint256)"](to, amount));
const balances = (account) => Promise.all(tokens.map((token) => token.balanceOf(account)));

function uniswap(path) {
  const { abi, bytecode } = JSON.parse(read(`node_modules/@uniswap/${path}.json`));
  return { abi, code: bytecode };
}

test("the token has a fee", async () => {
  const before = await facade.balanceOf(owner);
  await transfer(facade, newWallet().address, 100);
  assert.ok((await facade.balanceOf(owner)) < before - 100n);
});

test("one depositor's withdrawals cost the others of an ERC-4626 vault nothing", async () => {
  const [vault, other] = [await deploy(owner, Vault, facade), newWallet(provider)];
  const [, name, version, chainId, verifyingContract] = await facade.eip712Domain();
  const permit = { owner: owner.address, spender: vault.target, value: 1000, deadline: MaxUint256 };
  const fields = { owner: "address", spender: "address", value: "uint256", nonce: "uint256", deadline: "uint256" };
  const { v, r, s } = Signature.from(
    await owner.signTypedData(
      { name, version, chainId, verifyingContract },
      { Permit: Object.entries(fields).map(([name, type]) => ({ name, type })) },
      { ...permit, nonce: await facade.nonces(owner) },
    ),
  );
  await mined(facade.connect(other).permit(...Object.values(permit), v, r, s));
  await mined(vault.deposit(1000, owner));
  await mined(facade.approve(vault, 200));
  await mined(vault.deposit(200, other));
  for (const amount of range(4)) await mined(vault.connect(other).withdraw(1 + 20 * amount, other, other));
  assert.equal(await vault.maxWithdraw(owner), 1000n);
  for (const holder of [owner, other]) {
    await mined(vault.connect(holder).redeem(await vault.balanceOf(holder), holder, holder));
  }
  assert.equal(await facade.balanceOf(vault), 0n);
});

test("a Uniswap v2 pair swaps both ways and returns its liquidity", async () => {
  const factory = await deploy(owner, uniswap("v2-core/build/UniswapV2Factory"), owner);
  await mined(factory.createPair(...tokens));
  const pair = new Contract(await factory.getPair(...tokens), uniswap("v2-core/build/UniswapV2Pair").abi, owner);
  for (const token of tokens) await transfer(token, pair, 100_000);
  await mined(pair.mint(owner));
  for (const side of [0, 1]) {
    const reserves = await pair.getReserves();
    const out = (997_000n * reserves[1 - side]) / (reserves[side] * 1000n + 997_000n);
    await transfer(tokens[side], pair, 1000);
    await mined(pair.swap(side ? out : 0, side ? 0 : out, owner, "0x"));
    assert.equal((await balances(pair))[1 - side], reserves[1 - side] - out);
  }
  await transfer(pair, pair, await pair.balanceOf(owner));
  await mined(pair.burn(owner));
  for (const left of await balances(pair)) assert.ok(left >= 990n && left <= 1010n, "the minimum liquidity stays");
});

test("a Uniswap v3 pool stays solvent", async () => {
  const contract = (name) => uniswap(`v3-core/artifacts/contracts/${name}.sol/${name}`);
  const [factory, client] = [await deploy(owner, contract("UniswapV3Factory")), await deploy(owner, PoolClient)];
  await mined(factory.createPool(...tokens, 3000));
  const pool = new Contract(await factory.getPool(...tokens, 3000), contract("UniswapV3Pool").abi, owner);
  const run = (name, ...args) => mined(client.run(pool, pool.interface.encodeFunctionData(name, args)));
  const [ticks, all] = [[-600, 600], 2n ** 128n - 1n];
  await mined(pool.initialize(2n ** 96n));
  for (const token of tokens) await transfer(token, client, 100_000);
  await run("mint", client.target, ...ticks, 1_000_000, "0x");
  for (const down of [true, false, true, false]) {
    await run("swap", owner.address, down, 1000, down ? 2n ** 95n : 2n ** 97n, "0x");
  }
  await run("burn", ...ticks, 1_000_000);
  await run("collect", owner.address, ...ticks, all, all);
  for (const left of await balances(pool)) assert.ok(left < 10n, "only rounding stays");
});
