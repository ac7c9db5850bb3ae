//! The scripts of known libraries. The comments name the releases whose scripts were read.
//!
//! To add a script, send it to a node that logs at the level `debug`: the log has its digest, and
//! the error has its SHA-1. Then add the library to `tests/interop/redis/programs/`.

use evermind_lock::conditional::When::{Absent, AbsentOrEqual, Equal};

use super::replies::{
    equal_count, minus_one_if_absent, ok_if_all_equal, one_or_minus_one, one_or_null,
    remaining_or_minus_three, remaining_or_null, remaining_or_zero, value_and_remaining,
};
use super::script::Action::{
    Add, AddOrReset, AddOrResetIfPositive, Compare, Expire, ExpireIfPositive, ExpireOrPersist, Put,
    PutByPrefix, PutIfAsked, Read, Release,
};
use super::script::Script;
use crate::lock_command::Unit::Milliseconds;
use crate::lock_command::{changed_count, ok_or_null};
use crate::resp::is;

/// Returns the script whose canonical text has this SHA-256, in hex.
pub(super) fn with_digest(digest: &str) -> Option<&'static Script> {
    let row = SCRIPTS.iter().find(|(_, known, _)| *known == digest);
    row.map(|(script, ..)| script)
}

/// Returns the script whose source has this SHA-1 in a known release, in hex of any case.
pub(super) fn with_sha1(sha1: &[u8]) -> Option<&'static Script> {
    let mut rows = SCRIPTS.iter();
    let row = rows.find(|(.., known)| known.iter().any(|known| is(sha1, known)));
    row.map(|(script, ..)| script)
}

/// Each script with the SHA-256 of its canonical text, and the SHA-1s of its sources. The SHA-1s
/// are built in because `SCRIPT LOAD` and `EVALSHA` may reach different nodes.
#[rustfmt::skip]
static SCRIPTS: &[(Script, &str, &[&str])] = &[
    // Release: npm redlock 2 and 3, redsync 4.11, bsm/redislock 0.9, ShedLock 6.10 to 7.10,
    // Laravel 8, redlock-rb, RedLock.net 2.3, rslock 0.10, pottery 2.3 to 3.0.
    (Script::new(Release, changed_count),
     "9df9f224ec86e23975b3069c7eb0168d0678cbd3713e8d5ecb477a455b612e65",
     &["a4aada0b36710970eedaaaeec4a6b7d8c78c4f80", "cf0e94b2e9ffc7e04395cf88f7583fc309985910",
       "00583931c4e4d483f6233879c133c71ed5393f9d", "194f3902b2dd08557818d09fc2e7682d91480e53",
       "daf86bbf8740dd3ca86733367a016364b2110627", "18b2a577dbe847b16bebde190d69a1613d68e60e",
       "cb0427378f700ddb2f0e9394dbb0a40bd6dba04a", "8e4905cee18e7c3188d10f2b8b170e403baed34f",
       "647c65a442733a1aa440f99908d249d13b4d6c4a"]),
    // Extend: npm redlock 2 and 3, redsync 4.11 to 4.18, bsm/redislock 0.9, ShedLock 6.10 to 7.10,
    // pottery 2.3 to 3.0.
    (Script::new(Expire(Milliseconds), changed_count),
     "8bc2512f5f12538e8549910964245778afcf7721ffee70bae5e42ad192c4c0be",
     &["ba015a80261b616e7a62d35df0b8e3edbe6c9414", "a7aba3bc5d6e99b3003da8b9d80a63b9f4092ecf",
       "d75bb8b5bd13532ddedd17762e772346e39b321e", "67256370c2d1c87e2250898075542b1a7fa5b917"]),
    // redis-py 3.3 to 8.2: release.
    (Script::new(Release, changed_count),
     "1a439176a9a05ca81b44659ba62aa40a7383a06e04354dbb055f09fb281203d3",
     &["c3f8721cbb97f72bc19e972846bd7aaf91901658"]),
    // redis-py 3.3: extend.
    (Script::new(Add, changed_count),
     "48b82ef5101f81ee184582c67f183e5761d117c9c56eb8c88a3c61670021a0ed",
     &["4a484ac024e9b025224cd9f8e1d59dbf3c15d00d"]),
    // redis-py 3.5 to 6.4: extend.
    (Script::new(AddOrReset, changed_count),
     "4f880a4b0caaf212d73ce7c5741690c0bc6da576640562cf87d816c3e15eb413",
     &["a4e8783852e6b949f9ef3a97212805108459a890"]),
    // redis-py 8.2: extend.
    (Script::new(AddOrResetIfPositive, changed_count),
     "fe4dd40a92e6e458375c75daf4fc35fd082eb280cf102b1374b3763a822292a7",
     &["f335028e570b0f7f958d558097d9857b8dd9b09b"]),
    // redis-py 3.3 to 6.4: reacquire.
    (Script::new(Expire(Milliseconds), changed_count),
     "53feb3319b81e161ddb0cbeac8f5bd7f0564edbeddcf28cdbb0e5b0ca4917301",
     &["1cac51482acf5858da00f6d685d68f886cd6b6b2"]),
    // redis-py 8.2: reacquire.
    (Script::new(ExpireIfPositive, equal_count),
     "9033c9b545cbffd4758d418e226458005bbfe13328a13736cc75a03e87f48575",
     &["86adac77e1e4eac7090cbbe12386ad98a2b4124c"]),
    // npm redlock 2 and 3: acquire.
    (Script::new(Put(Absent), ok_or_null),
     "a339a588274dd6261e3639b87deba8765377d328060d2622029758570a0c4b91",
     &["862f31bf38e9b63ce28d6e9e5143551bb34ef981"]),
    // npm redlock 4.0: acquire.
    (Script::new(Put(Absent), changed_count).multi_key(),
     "105a01d02f7adfbc15910aaa3cff180e47dc1b11930ff8f2a055a1b6ed005d82",
     &["d01fb69e6ecc8bad3ca9bacba9f4f9e96862313f"]),
    // npm redlock 4.0: extend.
    (Script::new(Put(Equal), changed_count).multi_key(),
     "3b0489d9da7cb3e6e93ceec07a65fa68bc0b19cbaabd170c5b482c7fd6a262be",
     &["acaf90b4697bb48bb5f603e9e613a54df7536c70"]),
    // npm redlock 4.1 to 5, @sesamecare-oss/redlock 1.2: acquire.
    (Script::new(Put(Absent), changed_count).multi_key(),
     "f81dc0d2ee07547f66e8e44515aef33367d981ce6fcd8fc13188a4929f0c07a0",
     &["e5a322e2634ef59a516e8ea150cb085afafee684", "96da70f7716f27d278a5218544df37fd8b0a5e4c"]),
    // npm redlock 4.1 to 5, @sesamecare-oss/redlock 1.2: extend.
    (Script::new(Put(Equal), changed_count).multi_key(),
     "23c6ffc58a9eb174e13204d86e1a9e4310826d8590fe21d8683fc47f4098a88d",
     &["1d48b4c6fea2cdadc46b3346de5c2eaf121c7bb3", "ce46f80993d5dac20dd066eb301a4e37994bdbed",
       "aed6f382e410db8ba7926d4e5e9aab410bf2a78a"]),
    // npm redlock 4 and 5, @sesamecare-oss/redlock 1.2: release.
    (Script::new(Release, changed_count).multi_key(),
     "397eaa1b9de02feab5c006bcdefa5c63680615fc4fd812f39154bc66d50b1af1",
     &["517e7ed95f00c0c4a209c6a7afcc6ab797d30b85", "0f0f23b9048b36752b5be114f357ba083449f908",
       "e4612211c9f8f51c257e26e056b0a654b3187242"]),
    // @sesamecare-oss/redlock 1.3 and 1.4: acquire.
    (Script::new(Put(Absent), changed_count).multi_key().with_database(),
     "e0fe2d9035ad8814888c3ec04e5c8d97ba5bb135d460dfd0e642237f7733734c",
     &["1b77b94aa78451d55dfa97e18819bfbfc596cb5b"]),
    // @sesamecare-oss/redlock 1.3 and 1.4: extend.
    (Script::new(Put(Equal), changed_count).multi_key().with_database(),
     "21e0deac71e7b861cda03fc3f3dc7184417db08649952d40da526ad1726e9383",
     &["820e9778d2b6733e9ed771e4be90ae73a95a6f3b"]),
    // @sesamecare-oss/redlock 1.3 and 1.4: release.
    (Script::new(Release, changed_count).multi_key().with_database(),
     "f728e3fab102b3280d0cfc263a017d2ed96f5d6d714163451e55408cd0cb7e17",
     &["df51f6837dcfe303d334e6abea9aeae192bab216"]),
    // redis-semaphore 3.2: release.
    (Script::new(Release, one_or_null),
     "559311152e694eaac452e3094757fe6c3cb7ab6ae0591d667ba9446b9fc5d7c6",
     &["ffc8de0b902f7b6119a6875b199c5f7beaa07add"]),
    // redis-semaphore 3.2: refresh.
    (Script::new(Expire(Milliseconds), one_or_null),
     "3ae7e904638e6b0f002739abf83899846f1cb63d8af9c2d401172c7ebc1dafa7",
     &["558eaccb34def806857a3191c632889ba9471a73"]),
    // redis-semaphore 4.1 to 5.8: release.
    (Script::new(Release, changed_count),
     "bd7c1ec7e053578d4900a94c137e47fabcbc3e3f4368bd4bf44377594f3b5e5d",
     &["7157921a7cc7cfba979acf6d63f073151df17d12"]),
    // redis-semaphore 4.1 to 5.0: refresh.
    (Script::new(Put(AbsentOrEqual), changed_count),
     "a3182e36ff0830dfd9098d2d711e38bdcaa23eec3f7735d2dcec2109312b7a92",
     &["15c8f9866a66624fdde522d8ee86a463c6a7b821"]),
    // redis-semaphore 5.3 to 5.8: refresh.
    (Script::new(Expire(Milliseconds), changed_count),
     "e3217e72271e238cac2a9bbc5ff3ea8153cebef5a4643dad901acfd93da8357d",
     &["594683e49a64ebaf975caf5f8079a1d097c438f1"]),
    // redsync 4.12 to 4.18: release.
    (Script::new(Release, minus_one_if_absent),
     "367e18188a6b897e550ec0cc41d9693340dc1b7be97d0b95c305ea980cddc48b",
     &["e950836ed1e694540c503ef9972b8de518044d3b"]),
    // redsync 4.12 to 4.18: extend with `WithSetNXOnExtend`.
    (Script::new(Put(AbsentOrEqual), changed_count),
     "c0c3bfc93e634aaf740835efdef21f1ae25b9abde141f0e714b4ca333ae7f3b5",
     &["b6b55c439e02c6f52ffb8be7ec8c0d0ac816ea79"]),
    // bsm/redislock 0.9: obtain.
    (Script::new(PutByPrefix, ok_or_null),
     "9a36c70c8694087f434d23006e96f4d69e83de3cf494525422b7e00d72a88ce8",
     &["80a1b5f2cfccec3b7119ba7721d2127682b691a7"]),
    // bsm/redislock 0.9: remaining time.
    (Script::new(Compare, remaining_or_minus_three),
     "9dc7e4f78a49a7a19ac7b35f5d8187348ee11273b850d593a7c2ee2deeca0819",
     &["6484da7d58920897fdc22b7f9afd1a3d47524ea8"]),
    // bsm/redislock 0.10: obtain. Redis refuses a mix of free keys and keys with the own token.
    (Script::new(PutByPrefix, ok_or_null).multi_key(),
     "edbf2bf725a8d673096dcd7a9b580f2eef2137d2fe3932502b69a917e602a402",
     &["eb0c00d98f6f33b4262419a509002884540f30be"]),
    // bsm/redislock 0.10: refresh.
    (Script::new(Expire(Milliseconds), ok_if_all_equal).multi_key(),
     "fa15082e893b4f43f12423a8140122ce519ff50f22556b159812b51d2a2f02b3",
     &["5a22d7e8431313862816d4416b5e46dd70fc340d"]),
    // bsm/redislock 0.10: release. If one key was lost, Redis leaves the others to expire.
    (Script::new(Release, ok_if_all_equal).multi_key(),
     "8f686bca5193944ff004e14631879ee9797c50041a1ff0cbb8c121d2d2b9e097",
     &["9470c810040e272ee6c579d8d4331aaf6332a7b1"]),
    // bsm/redislock 0.10: remaining time.
    (Script::new(Compare, remaining_or_null).multi_key(),
     "59cde4d3eeac36aaee454e01fd6b98ea91d0267895964440d0f7b97b050de567",
     &["66e1084c2d842a7e8c271925aae90219fac4e129"]),
    // Spring Integration 5.5 to 7.2: obtain.
    (Script::new(Put(AbsentOrEqual), one_or_null),
     "d621dfffc299e597f60598d474aa52387ae4c70fdfa02c684f038b13b7edf1c0",
     &["6d2bc6d16248df19e144841297222544e3c7800a", "175897a4e379e99e79a54937be09226f76cdcfe5"]),
    // Spring Integration 6.5 to 7.2: renew.
    (Script::new(Expire(Milliseconds), one_or_null),
     "2f03d8e5627a828b1691bbdb40bbe5113b6e9fbed401f678629606f633b0b270",
     &["879e0f7b8d83c3266d4e996627438c05dbda0b89"]),
    // Spring Integration 6.2 to 7.2: release with `UNLINK`.
    (Script::new(Release, one_or_null),
     "acb6c386ee5dd4e500f2865205bfc8870ba3462c61599ea1a7593ec4f5c57efb",
     &["f0f9038aa2b6d6c3436c72d147573ea2a58f0ef2"]),
    // Spring Integration 6.2 to 6.5: release with `DEL`.
    (Script::new(Release, one_or_null),
     "c4cef3c52a6d48078fcd2cc2d01bbcb50ea3f369a5518fc5b4a967030fee2664",
     &["356d97191f2b63031781ccc0e8e82f02e1995a90"]),
    // Laravel, in the releases that have `refresh`.
    (Script::new(ExpireOrPersist, changed_count),
     "6a2186c51b8b9cc7ffd03abdbd2a2d716df9a92b7c856d26880b04ec0f9baa92",
     &["d5f94f1848f0c54fff99d99dbc4d54184a157c02"]),
    // redlock-rb: acquire and extend.
    (Script::new(PutIfAsked, ok_or_null),
     "cbe5963766fe55ef25dcd85d14387ca6af89be4cddb3c1968398a4e62dfd7af3",
     &["ceb2b2062e40c51a2b3963fd078bc71f11bdc65c"]),
    // redlock-rb: remaining time.
    (Script::new(Read, value_and_remaining),
     "84402da1822eb665676bf76aaecb940abb02539e02a62d97ab28f0efd9d7e68d",
     &["78d2ca48a6dc9ef6892059792a3a0c5237733d64"]),
    // RedLock.net 2.3, with both kinds of line ends: extend.
    (Script::new(Put(AbsentOrEqual), one_or_minus_one),
     "c8299fdd5af60495a911e3d821a647f75db8ed556dd85d14234a7a194a2f3862",
     &["9f614a785a5f9ae8c6396c6b4bf94d2087342603", "3e7c6bf3e080bb97a92e77362149c26252b98212"]),
    // rslock 0.10: extend.
    (Script::new(Put(Equal), changed_count),
     "0d83549dbb1bc233f09a08f753cbe023f71d5920201b55b453775b6efb50214f",
     &["17a49af0c4b1a9034503fa84f3570f5ca76c4cbf"]),
    // pottery 2.3 to 3.0: remaining time.
    (Script::new(Compare, remaining_or_zero),
     "93847b80dc9562fcee268dace102040e54461b3634ad0be49ea29bfbf680a4e7",
     &["f5f7bd3a3aa4a63c507c1155c5ea1219b350d992"]),
];
