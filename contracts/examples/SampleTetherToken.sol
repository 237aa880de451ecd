// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

import {SampleToken} from "./SampleToken.sol";

/// @title A token that, like Tether, changes an allowance only from or to zero
contract SampleTetherToken is SampleToken {
    constructor(string memory name_, string memory symbol_, uint8 decimals_, uint256 supply)
        SampleToken(name_, symbol_, decimals_, supply)
    {}

    function approve(address spender, uint256 value) public override returns (bool) {
        require(value == 0 || allowance(msg.sender, spender) == 0, "reset the allowance first");
        return super.approve(spender, value);
    }
}
