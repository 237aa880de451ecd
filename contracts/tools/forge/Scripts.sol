// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

import {Escrow} from "../../examples/Escrow.sol";
import {IKanjoToken} from "../../src/IKanjoToken.sol";
import {FORGE, KanjoScript} from "../../src/KanjoScript.sol";

interface Broadcaster {
    function startBroadcast() external;
}

contract Counter {
    uint256 public count;

    function add(uint256 amount) external {
        count += amount;
    }
}

/// @title A script that knows nothing of Kanjo
contract Count {
    function run() external returns (Counter counter) {
        Broadcaster(address(FORGE)).startBroadcast();
        // Foundry refuses `new Counter{salt: …}()` with any deployer but the original's bytecode.
        bytes32 salt = keccak256(abi.encode(new Counter()));
        bytes memory code = abi.encodePacked(salt, type(Counter).creationCode);
        (, bytes memory created) = 0x4e59b44847b379578588920cA78FbF26c0B4956C.call(code);
        counter = Counter(address(bytes20(created)));
        counter.add(2);
        counter.add(counter.count() + 1);
    }
}

/// @title A script that pays a token into a new contract
contract Purchase is KanjoScript {
    function run(IKanjoToken token, address seller) external returns (Escrow escrow) {
        Broadcaster(address(FORGE)).startBroadcast();
        uint256 balance = token.balanceOf(msg.sender);
        escrow = new Escrow(address(token), seller, seller, 42, type(uint64).max);
        token.approve(address(escrow), 42);
        escrow.fund();
        require(token.balanceOf(msg.sender) == balance - 42 && token.totalSupply() >= balance);
    }
}
