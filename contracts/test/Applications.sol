// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

import {ERC20, ERC4626, IERC20} from "@openzeppelin/contracts/token/ERC20/extensions/ERC4626.sol";

contract Vault is ERC4626 {
    constructor(IERC20 asset) ERC20("Vault", "V") ERC4626(asset) {}
}

interface IPool {
    function token0() external view returns (IERC20);
    function token1() external view returns (IERC20);
}

/// @title Makes calls to a Uniswap v3 pool, and pays what the pool asks for from its own balance
contract PoolClient {
    function run(address pool, bytes calldata data) external {
        (bool ok,) = pool.call(data);
        require(ok, "the pool reverted");
    }

    function uniswapV3MintCallback(uint256 owed0, uint256 owed1, bytes calldata) external {
        _pay(int256(owed0), int256(owed1));
    }

    function uniswapV3SwapCallback(int256 owed0, int256 owed1, bytes calldata) external {
        _pay(owed0, owed1);
    }

    function _pay(int256 owed0, int256 owed1) private {
        if (owed0 > 0) IPool(msg.sender).token0().transfer(msg.sender, uint256(owed0));
        if (owed1 > 0) IPool(msg.sender).token1().transfer(msg.sender, uint256(owed1));
    }
}
