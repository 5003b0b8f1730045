package gateway

import "github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"

const (
	zero, one = resp.Int(0), resp.Int(1)
	ok        = resp.OK
)

var null = resp.Null{}

// compatScripts are the lock libraries' scripts that the gateway recognizes, keyed by the SHA-256 of their normal form (see
// package script). To add a script, send it to a gateway: the error reply contains the key. Tests get the scripts from the
// libraries themselves, and so fail if a library changes a script.
//
// Libraries share scripts, and an entry is named after only one of them. For example, ShedLock, RedLock.net, rslock, Ruby's
// redlock and redislock 0.9 all release with Laravel's script.
var compatScripts = map[string]*compatScript{
	"4476da0b6242434e2ab1836848f5bda3c1e838efc59cf03890d2194092875128": {"redis-py: release", "lock.release", "value", releaseLocks(one, zero, zero)},
	"34ae3085c2c9631fbcc1b8ab2fc2f16532bd1317ba2d41222cf0fe677a5311b9": {"redis-py: extend", "lock.extend", "value ttl keep", setLockTTLs(one, zero)},
	"fc0090164769ca3ce127ebae7590e86f4a01c12bed6997c67de7c176fa992d55": {"redis-py: reacquire", "lock.extend", "value ttl", setLockTTLs(one, zero)},

	"97983bb828f1141450a90fdc4994609faf220910200f2fcb1793b5e2d3b3eabf": {"redsync: unlock", "lock.release", "value", releaseLocks(one, zero, resp.Int(-1))},
	"866ffa9e2829f588ffb9323f43835c31d1453c855f9a420389bcadc5bae76b8b": {"redsync: extend", "lock.extend", "value ttl", setLockTTLs(one, zero)},
	"58e92eb04368711c3544e64bc904accf5b1c61375bcc736177d1bfac70a6f397": {"redsync: extend or lock", "lock.acquire", "value ttl", renewOrTakeLocks(one, zero)},

	"6fc960f3ee79133dc406e8ac5dd5c363edf0039d8d0d86d2e8ac5a7f6cbe5bfa": {"redislock: obtain", "lock.acquire", "value - ttl", takeLocks(ok, null)},
	"9d54d4a114ecc136c509c992d2daa89bf523f6414325cad7ada15e8dabdec879": {"redislock: refresh", "lock.extend", "value ttl", setLockTTLs(ok, null)},
	"3a566fe5a050a7299de177bb1f6079fc5a22e0f8140fe5871ecba22ce17b9af0": {"redislock: release", "lock.release", "value", releaseLocks(ok, null, null)},
	"a6a7c61370d4886f96d35f3d89ba11c673be71a255cd5b63e26bddc19afa8c60": {"redislock: time left", "lock.status", "value", timeLeft(null)},
	"1a255aa0bdd79f84a6bc03fa274d4aa1f58ddb96ecffb2f1f84c2adfb7023098": {"redislock 0.9: obtain", "lock.acquire", "value - ttl", takeLocks(ok, null)},
	"91f9a04749968e110f2602842a8ca5723a6d1f9b91415316bdd11444918c5e78": {"redislock 0.9: time left", "lock.status", "value", timeLeft(resp.Int(-3))},

	"5543eaf2988a805beab709a5f5c22b09e8cc9d4c156ee4f1424efda5604f7451": {"Symfony: may scripts read the time", "lock.status", "", reply(one)},
	"9c582854e18ad1c8f6e6216bf7f1f7e762e1b6c4d5749d5ce59d6dbda35e0464": {"Symfony: acquire", "lock.acquire", "- value ttl", takeLocks(one, null)},
	"13a0db4533b8dfe9a633b205394b2eae66c83267db20033bba34a279567f98ef": {"Symfony: refresh", "lock.extend", "- value ttl", setLockTTLs(one, null)},
	"b6979e3273dcc4d512d4957dc04ef8f7a5e40f21ffd7307c44995d0658740759": {"Symfony: release", "lock.release", "value", releaseLocks(one, null, null)},
	"2a5c2c9e91f7707c51292009a7cf0d240f42655ad908b4a0cf1001add6d5d21d": {"Symfony: is acquired", "lock.status", "- value", hasLocks(one, null)},

	"c3fa07708e601e1e5618ed677016a3a0ffb3d467d4401f9047cc8b5b4b619195": {"Laravel: release", "lock.release", "value", releaseLocks(one, zero, zero)},
	"b2b2d71202ad29cda95848b0831f39c06e7c1b05ebe3180653926ad0d081abd4": {"Laravel: refresh", "lock.extend", "value seconds", setLockTTLs(one, zero)},

	"4c0fb718b4c67088726d5891e342d9ce1f1dcb1ae83982be24a7c5587ad453f5": {"node-redlock: acquire", "lock.acquire", "value ttl", takeFreeLocks},
	"40bfa44511e800c93c036c75487c129cce5537867be64ad5595815ead0017b9e": {"node-redlock: extend", "lock.extend", "value ttl", setAndCountLockTTLs},
	"8be5356ecc62aa01cf6e7622983d1fcb0d40cc66facd36004ba0383ef5de4b5f": {"node-redlock: release", "lock.release", "value", releaseOwnLocks},
	"194b81979790ec02e7183b1bc263cbf548daf107b04cef0e940eb7865373705a": {"node-redlock 4.0: acquire", "lock.acquire", "value ttl", takeFreeLocks},
	"aedb38e8d28da4bbb2c372aad270a760faf6e223613f7dc2cfe9525f386d619c": {"node-redlock 4.0: extend", "lock.extend", "value ttl", setAndCountLockTTLs},

	// The first argument is a database number. Ignoring it can only make more locks exclude each other.
	"11dc0c385239f22d509726c6d0a02ab55b6e79ebb2146eea7e1ac7f7de033317": {"sesamecare: acquire", "lock.acquire", "- value ttl", takeFreeLocks},
	"d657a697b41b9c3e2aa2cdfff722c4de0db329d6b0f3a78b16ae96d73e3c8d7b": {"sesamecare: extend", "lock.extend", "- value ttl", setAndCountLockTTLs},
	"0c5da48770b3bdc7be3baf06b068dff1b6257b8381ca43ca1f2e1d2e0ac3b158": {"sesamecare: release", "lock.release", "- value", releaseOwnLocks},

	"dbe32671f6d4aeb39d0c3eb564be205a1c2504f75233f419f3de64aa689616e1": {"redis-semaphore: refresh", "lock.extend", "value ttl", setLockTTLs(one, zero)},
	"24209a6a89598a81f195a05fa3859525d5a7341eb84342f006865bdaa4f3c832": {"redis-semaphore: release", "lock.release", "value", releaseLocks(one, zero, zero)},
	"1d89ecc7c12e19d00eda4c932758612f90ca6109e914ec5939b3383307edfa9a": {"redis-semaphore 5.3.0: refresh", "lock.acquire", "value ttl", renewOrTakeLocks(one, zero)},

	"5423498b4ca03731569cb142be00c26e97c66d24eb59dbc5e5f4969b95c7e0ba": {"redlock-rb: lock", "lock.acquire", "value ttl take", takeOrSetLockTTLs(ok, null)},
	"d8ed506515e7172d89c46042e9a957622ff10ea181698e431a8c307edec11816": {"redlock-rb: time left", "lock.status", "", valueAndTimeLeft},

	"d71617d2a5d3467ac470702ad6f27196847c0efd242c485e49f83259d4ccf836": {"Spring: acquire", "lock.acquire", "value ttl", takeLocks(one, null)},
	"a09b99651ea66b7b58d566858e3d9e8dbd8f096dcbb9da4201dfe9449e894cf8": {"Spring: renew", "lock.extend", "value ttl", setLockTTLs(one, null)},
	"c17675f7d3cb8d7a766dd98a798605c48bcb1118d3975f6bb0947069ccadb9f2": {"Spring: release by UNLINK", "lock.release", "value", releaseLocks(one, null, null)},
	"f2797e22aee0bebfa6fe6991c95adccdddc119f05b59772168def5b2cdc10c2f": {"Spring: release by DEL", "lock.release", "value", releaseLocks(one, null, null)},

	"63627f87bf3be68c1615cc5885e5c05fd8e37fc851a54ce6c2a18cf929574840": {"DistributedLock: extend", "lock.extend", "value ttl", setLockTTLs(one, zero)},
	"7bf847b18d70d2f8c351cb27d3854ddc1b0113ce390d0e366c9d838828f4a8cf": {"DistributedLock: release", "lock.release", "value", releaseLocks(one, zero, zero)},
	"7dcbe0d4dfca0ad67d2ab6579026fbd0d2675b4033c480fdc296dd7bc8c1ebe2": {"DistributedLock 1.1.0: extend", "lock.extend", "name value ttl", setLockTTLs(one, zero)},
	"508acf4575d4be2de68481bbc53864947bf3ded0bf2ee244101ff332dd08733d": {"DistributedLock 1.1.0: release", "lock.release", "name value", releaseLocks(one, zero, zero)},

	"4faf651a81147a852794e276d0c014e6eae11a488ae41f5936486d02c2070311": {"RedLock.net: extend", "lock.acquire", "value ttl", renewOrTakeLocks(one, resp.Int(-1))},

	"6f71430879c9a029a78882986a8e8ca98698e6604e1ed5e0b9d3661c3d8a6fef": {"rslock: extend", "lock.extend", "value ttl", setLockTTLs(one, zero)},

	"07e76aefe0bf5d883343b4423ba051e536d387d4dca1b8fedb9ce0694d83ebb8": {"examples/anylock: release", "lock.release", "value", releaseLocks(one, null, null)},
}
