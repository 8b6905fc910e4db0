"""What each command does and answers, as transcripts; a real redis-server confirms them."""

import shlex
from typing import Any

import pytest

from eraft import limits
from eraft._impl import resp
from eraft.shardkv.command_table import validation
from eraft.shardkv.errors import SYNTAX_ERROR
from tests.shardkv.commands.redis_server import Connection, ErrorReply, SimpleReply
from tests.shardkv.group import Group
from tests.shardkv.random_commands import is_in_random_types
from tests.shardkv.redis_version import redis_has

# `command => reply`; the reply as +simple, -error, :number, "bulk", nil or [ ... ].
TRANSCRIPTS = {
    "get and set": """
        GET k => nil
        SET k v => +OK
        GET k => "v"
        SET k '' => +OK
        GET k => ""
        set k "a b" => +OK
        STRLEN k => :3
        STRLEN none => :0
        TYPE k => +string
        TYPE none => +none
    """,
    "set with conditions": """
        SET k 1 XX => nil
        GET k => nil
        SET k 1 NX => +OK
        SET k 2 NX => nil
        GET k => "1"
        SET k 3 XX => +OK
        SET k 4 XX NX => -ERR syntax error
        SET k 4 nx NX => nil
        GET k => "3"
    """,
    "set with get": """
        SET k 1 GET => nil
        SET k 2 GET => "1"
        SET k 3 NX GET => "2"
        GET k => "2"
        SET none 1 XX GET => nil
        EXISTS none => :0
        SET k 4 XX GET EXAT 4000000000 => "2"
        EXPIRETIME k => :4000000000
    """,
    "set and expiry": """
        SET k v EXAT 4000000000 => +OK
        EXPIRETIME k => :4000000000
        SET k w KEEPTTL => +OK
        PEXPIRETIME k => :4000000000000
        SET k w => +OK
        EXPIRETIME k => :-1
        SET k w KEEPTTL => +OK
        TTL k => :-1
        SET k v PXAT 4000000000499 => +OK
        EXPIRETIME k => :4000000000
        SET k v PXAT 4000000000500 => +OK
        EXPIRETIME k => :4000000001
        SET k v EXAT 1 => +OK
        GET k => nil
        SET k v EX 0 => -ERR invalid expire time in 'set' command
        SET k v PX -1 => -ERR invalid expire time in 'set' command
        SET k v EX 9223372036854776 => -ERR invalid expire time in 'set' command
        SET k v EX 9223372036854775 => -ERR invalid expire time in 'set' command
        SET k v EX 1.5 => -ERR value is not an integer or out of range
        SET k v EX => -ERR syntax error
        SET k v EX 10 PX 10 => -ERR syntax error
        SET k v EX 10 KEEPTTL => -ERR syntax error
        SET k v PERSIST => -ERR syntax error
        GET k => nil
    """,
    "setex and the like": """
        SETEX k 0 v => -ERR invalid expire time in 'setex' command
        PSETEX k -5 v => -ERR invalid expire time in 'psetex' command
        SETEX k x v => -ERR value is not an integer or out of range
        SETEX k 9223372036854775 v => -ERR invalid expire time in 'setex' command
        SETEX k 100000 v => +OK
        GET k => "v"
        PSETEX k 100000000 w => +OK
        GET k => "w"
        SETNX k x => :0
        SETNX j x => :1
        GET j => "x"
        GETSET j y => "x"
        GETSET i y => nil
        EXPIREAT i 4000000000 => :1
        GETSET i z => "y"
        EXPIRETIME i => :-1
        GETDEL i => "z"
        GETDEL i => nil
        EXISTS i => :0
    """,
    "getex": """
        GETEX k => nil
        GETEX k EX nothing => nil
        SET k v => +OK
        GETEX k EXAT 4000000000 => "v"
        EXPIRETIME k => :4000000000
        GETEX k => "v"
        EXPIRETIME k => :4000000000
        GETEX k PERSIST => "v"
        EXPIRETIME k => :-1
        GETEX k EX 0 => -ERR invalid expire time in 'getex' command
        GETEX k EX x => -ERR value is not an integer or out of range
        GETEX k EX 10 PERSIST => -ERR syntax error
        GETEX k KEEPTTL => -ERR syntax error
        GETEX k EX => -ERR syntax error
        GETEX k PXAT 1 => "v"
        EXISTS k => :0
    """,
    "several keys": """
        MSET {t}a 1 {t}b 2 {t}a 3 => +OK
        MGET {t}a {t}b {t}c {t}a => ["3" "2" nil "3"]
        MSETNX {t}c 1 {t}b 2 => :0
        EXISTS {t}c => :0
        MSETNX {t}c 1 {t}d 2 => :1
        EXISTS {t}c {t}d {t}c {t}e => :3
        TOUCH {t}c {t}c => :2
        DEL {t}c {t}c {t}e => :1
        UNLINK {t}d {t}a => :2
        MSET {t}a 1 {t}b => -ERR wrong number of arguments for 'mset' command
        MSETNX {t}a 1 {t}b => -ERR wrong number of arguments for 'msetnx' command
        MGET a b => -CROSSSLOT Keys in request don't hash to the same slot
        MSET a 1 b => -CROSSSLOT Keys in request don't hash to the same slot
    """,
    "mset ends a time to live": """
        SET k v EXAT 4000000000 => +OK
        MSET k v => +OK
        TTL k => :-1
    """,
    "parts of a value": """
        APPEND k hello => :5
        APPEND k ' world' => :11
        GETRANGE k 0 4 => "hello"
        GETRANGE k -5 -1 => "world"
        GETRANGE k 0 -1 => "hello world"
        GETRANGE k 5 1 => ""
        GETRANGE k -1 -5 => ""
        GETRANGE k -100 1 => "he"
        GETRANGE k 9 100 => "ld"
        GETRANGE k 11 12 => ""
        GETRANGE none 0 -1 => ""
        GETRANGE k 0 x => -ERR value is not an integer or out of range
        SUBSTR k -5 -2 => "worl"
        SUBSTR k x 0 => -ERR value is not an integer or out of range
        SETRANGE k 6 there => :11
        GET k => "hello there"
        SETRANGE k 20 '' => :11
        SETRANGE none 20 '' => :0
        EXISTS none => :0
        SETRANGE pad 2 x => :3
        SETRANGE k -1 x => -ERR offset is out of range
        SETRANGE k x x => -ERR value is not an integer or out of range
        EXPIREAT k 4000000000 => :1
        SETRANGE k 0 J => :11
        APPEND k ! => :12
        GET k => "Jello there!"
        EXPIRETIME k => :4000000000
    """,
    "bits": """
        GETBIT k 7 => :0
        SETBIT k 7 1 => :0
        SETBIT k 7 1 => :1
        SETBIT k 9 1 => :0
        GET k => "\x01@"
        GETBIT k 9 => :1
        GETBIT k 8 => :0
        GETBIT k 16 => :0
        GETBIT k 4294967295 => :0
        EXPIREAT k 4000000000 => :1
        SETBIT k 7 0 => :1
        GET k => "\0@"
        EXPIRETIME k => :4000000000
        SETBIT none 16 0 => :0
        STRLEN none => :3
        SETBIT k 4294967296 2 => -ERR bit offset is not an integer or out of range
        SETBIT k -1 1 => -ERR bit offset is not an integer or out of range
        SETBIT k 4294967295 2 => -ERR bit is not an integer or out of range
        SETBIT k 0 01 => -ERR bit is not an integer or out of range
        GETBIT k 4294967296 => -ERR bit offset is not an integer or out of range
        GETBIT k x => -ERR bit offset is not an integer or out of range
    """,
    "counting and finding bits": """
        BITCOUNT none x => :0
        BITPOS none 1 x => :-1
        BITPOS none 0 1 2 BIT more => :0
        SET k foobar => +OK
        BITCOUNT k => :26
        BITCOUNT k 0 0 => :4
        BITCOUNT k 1 1 byte => :6
        BITCOUNT k 5 30 BIT => :17
        BITCOUNT k -2 -1 => :7
        BITCOUNT k -20 -10 => :4
        BITCOUNT k -10 -20 nothing => :0
        BITCOUNT k 6 100 => :0
        BITCOUNT k 0 => -ERR syntax error
        BITCOUNT k x 0 => -ERR value is not an integer or out of range
        BITCOUNT k 0 1 BITS => -ERR syntax error
        BITCOUNT k 0 1 BIT more => -ERR syntax error
        SET k '\x7f?' => +OK
        BITPOS k 1 => :1
        BITPOS k 0 => :0
        BITPOS k 0 1 => :8
        BITPOS k 0 1 10 BIT => :8
        BITPOS k 1 8 -1 BIT => :10
        BITPOS k 1 8 9 bit => :-1
        BITPOS k 1 2 => :-1
        SETBIT k 0 1 => :0
        BITPOS k 0 0 0 => :-1
        BITPOS k 1 x 1 more => -ERR value is not an integer or out of range
        BITPOS k 1 0 x more => -ERR syntax error
        BITPOS k 1 0 1 BIT more => -ERR syntax error
        BITPOS k 2 => -ERR The bit argument must be 1 or 0.
        BITPOS k x => -ERR value is not an integer or out of range
        SET k '' => +OK
        BITCOUNT k => :0
        BITPOS k 0 => :-1
        SET ones 1 => +OK
        BITOP NOT ones {ones}none => :0
        BITOP OR ones {ones}none => :0
        SETBIT ones 7 1 => :0
        SETBIT ones 6 1 => :0
        SETBIT ones 0 0 => :0
    """,
    "combining bits": """
        MSET {t}a abc {t}b 0 {t}c '' => +OK
        BITOP and {t}d {t}a {t}b => :3
        GET {t}d => " \0\0"
        BITOP OR {t}d {t}a {t}b {t}none => :3
        GET {t}d => "qbc"
        EXPIREAT {t}d 4000000000 => :1
        BITOP XOR {t}d {t}b {t}a {t}a => :3
        GET {t}d => "0\0\0"
        TTL {t}d => :-1
        BITOP XOR {t}d {t}d {t}a => :3
        GET {t}d => "Qbc"
        BITOP NOT {t}d {t}d => :3
        BITOP NOT {t}d {t}d => :3
        GET {t}d => "Qbc"
        BITOP AND {t}d {t}a {t}none => :3
        GET {t}d => "\0\0\0"
        EXPIREAT {t}d 4000000000 => :1
        BITOP AND {t}d {t}none {t}c => :0
        EXISTS {t}d => :0
        BITOP NAND {t}d {t}a => -ERR syntax error
        BITOP NOT {t}d {t}a {t}b => -ERR BITOP NOT must be called with a single source key.
        BITOP NOT a b => -CROSSSLOT Keys in request don't hash to the same slot
    """,
    "integers within a value": """
        BITFIELD k => []
        BITFIELD_RO k => []
        BITFIELD k GET u8 0 GET i64 4294967295 => [:0 :0]
        EXISTS k => :0
        BITFIELD k SET u8 0 97 SET i5 8 -1 INCRBY u3 13 2 => [:0 :0 :2]
        GETRANGE k 0 0 => "a"
        BITFIELD k GET i5 8 GET u5 8 GET u3 13 => [:-1 :31 :2]
        BITFIELD_RO k get u8 #0 GET u4 #1 => [:97 :1]
        EXPIREAT k 4000000000 => :1
        BITFIELD k SET u8 #0 98 => [:97]
        EXPIRETIME k => :4000000000
        BITFIELD n SET u8 0 -1 OVERFLOW SAT SET u8 8 -1 => [:0 :0]
        BITFIELD n OVERFLOW SAT SET i8 16 200 SET i8 24 -200 => [:0 :0]
        BITFIELD n GET u8 0 GET u8 8 GET i8 16 GET i8 24 => [:255 :255 :127 :-128]
        BITFIELD n INCRBY u8 0 10 OVERFLOW SAT INCRBY u8 0 -10 INCRBY i8 16 1 => [:9 :0 :127]
        BITFIELD n OVERFLOW fail INCRBY u8 8 -256 SET u8 0 256 => [nil nil]
        BITFIELD n OVERFLOW fail INCRBY u8 0 -1 OVERFLOW WRAP INCRBY u8 0 -10 => [nil :246]
        STRLEN n => :4
        BITFIELD n OVERFLOW FAIL INCRBY u2 100 4 => [nil]
        STRLEN n => :13
        BITFIELD n SET i64 0 -9223372036854775808 => [:-648659633585520640]
        BITFIELD n INCRBY i64 0 -1 => [:9223372036854775807]
        BITFIELD n GET u8 #-1 => -ERR bit offset is not an integer or out of range
        BITFIELD n GET u8 4294967296 => -ERR bit offset is not an integer or out of range
        BITFIELD n GET u8 #4294967295 => -ERR bit offset is not an integer or out of range
        BITFIELD n SET u8 0 x => -ERR value is not an integer or out of range
        BITFIELD n SET u8 0 => -ERR syntax error
        BITFIELD n GET u8 => -ERR syntax error
        BITFIELD n OVERFLOW => -ERR syntax error
        BITFIELD n OVERFLOW MORE => -ERR Invalid OVERFLOW type specified
        BITFIELD_RO n SET u8 0 1 => -ERR BITFIELD_RO only supports the GET subcommand
        BITFIELD_RO n SET u8 0 x => -ERR value is not an integer or out of range
        BITFIELD_RO n OVERFLOW SAT GET u1 0 => [:0]
    """,
    "the longest common subsequence": """
        MSET {t}a ohmytext {t}b mynewtext => +OK
        LCS {t}a {t}b => "mytext"
        LCS {t}a {t}b LEN => :6
        LCS {t}a {t}b IDX => ["matches" [[[:4 :7] [:5 :8]] [[:2 :3] [:0 :1]]] "len" :6]
        LCS {t}a {t}b IDX MINMATCHLEN 4 => ["matches" [[[:4 :7] [:5 :8]]] "len" :6]
        LCS {t}a {t}b idx withmatchlen MINMATCHLEN 3 => ["matches" [[[:4 :7] [:5 :8] :4]] "len" :6]
        LCS {t}b {t}a IDX => ["matches" [[[:5 :8] [:4 :7]] [[:0 :1] [:2 :3]]] "len" :6]
        LCS {t}a {t}b MINMATCHLEN 9 => "mytext"
        LCS {t}a {t}none => ""
        LCS {t}none {t}a LEN LEN => :0
        LCS {t}a {t}none IDX => ["matches" [] "len" :0]
        LCS {t}a {t}b IDX LEN => -ERR If you want both the length and indexes, please just use IDX.
        LCS {t}a {t}b IDX LEN MORE => -ERR syntax error
        LCS {t}a {t}b MINMATCHLEN => -ERR syntax error
        LCS {t}a {t}b MINMATCHLEN x MORE => -ERR value is not an integer or out of range
        LCS a b => -CROSSSLOT Keys in request don't hash to the same slot
    """,
    "integers": """
        INCR n => :1
        INCRBY n 41 => :42
        DECR n => :41
        DECRBY n -1 => :42
        DECR m => :-1
        GET n => "42"
        SET n 9223372036854775807 => +OK
        INCR n => -ERR increment or decrement would overflow
        DECRBY n -1 => -ERR increment or decrement would overflow
        DECRBY n -9223372036854775808 => -ERR decrement would overflow
        DECRBY none -9223372036854775808 => -ERR decrement would overflow
        INCRBY n -9223372036854775808 => :-1
        INCRBY n 9223372036854775808 => -ERR value is not an integer or out of range
        INCRBY n 1.0 => -ERR value is not an integer or out of range
        SET n ' 1' => +OK
        INCR n => -ERR value is not an integer or out of range
        SET n 01 => +OK
        INCR n => -ERR value is not an integer or out of range
        SET n -0 => +OK
        INCR n => -ERR value is not an integer or out of range
        SET n 1 EXAT 4000000000 => +OK
        INCR n => :2
        EXPIRETIME n => :4000000000
    """,
    "floats": """
        INCRBYFLOAT f 10.50 => "10.5"
        INCRBYFLOAT f 0.1 => "10.6"
        INCRBYFLOAT f -5 => "5.6"
        SET f 5.0e3 => +OK
        INCRBYFLOAT f 2.0e2 => "5200"
        INCRBYFLOAT f 0.00000000000000001 => "5200"
        SET f 3.0 => +OK
        INCRBYFLOAT f 1.1 => "4.1"
        INCRBYFLOAT f inf => -ERR increment would produce NaN or Infinity
        INCRBYFLOAT f nan => -ERR value is not a valid float
        INCRBYFLOAT f abc => -ERR value is not a valid float
        INCRBYFLOAT f '1 ' => -ERR value is not a valid float
        GET f => "4.1"
        SET f x => +OK
        INCRBYFLOAT f 1 => -ERR value is not a valid float
        SET f 0.1 EXAT 4000000000 => +OK
        INCRBYFLOAT f 0.2 => "0.3"
        EXPIRETIME f => :4000000000
        INCRBYFLOAT f -0.3 => "0"
    """,
    "other names": """
        RENAME k {k}a => -ERR no such key
        RENAME k k => -ERR no such key
        RENAMENX k {k}a => -ERR no such key
        SET k v EXAT 4000000000 => +OK
        RENAME k k => +OK
        RENAMENX k k => :0
        RENAME k {k}a => +OK
        EXISTS k => :0
        GET {k}a => "v"
        EXPIRETIME {k}a => :4000000000
        SET k w => +OK
        RENAMENX k {k}a => :0
        RENAME k {k}a => +OK
        GET {k}a => "w"
        TTL {k}a => :-1
        RENAMENX {k}a k => :1
        DBSIZE => :1
        RENAME a b => -CROSSSLOT Keys in request don't hash to the same slot
    """,
    "copies": """
        COPY k {k}a => :0
        COPY k k => -ERR source and destination objects are the same
        SET k v EXAT 4000000000 => +OK
        COPY k {k}a => :1
        COPY k {k}a => :0
        SET {k}a w => +OK
        COPY k {k}a DB 0 => :0
        GET {k}a => "w"
        COPY k {k}a REPLACE db 0 => :1
        GET {k}a => "v"
        EXPIRETIME {k}a => :4000000000
        GET k => "v"
        PERSIST k => :1
        COPY k {k}a REPLACE => :1
        TTL {k}a => :-1
        COPY k k DB 1 => -ERR Copying to another database is not allowed in cluster mode
        COPY k {k}a DB 16 => -ERR DB index is out of range
        COPY k {k}a DB -1 => -ERR DB index is out of range
        COPY k {k}a DB x => -ERR value is not an integer or out of range
        COPY k {k}a DB 1 more => -ERR syntax error
        COPY k {k}a DB => -ERR syntax error
    """,
    "what cannot be restored": """
        DUMP none => nil
        RESTORE k 0 '' => -ERR DUMP payload version or checksum are wrong
        RESTORE k 0 more-than-ten-bytes => -ERR DUMP payload version or checksum are wrong
        RESTORE k -1 x => -ERR Invalid TTL value, must be >= 0
        RESTORE k x x => -ERR value is not an integer or out of range
        RESTORE k x x IDLETIME -1 => -ERR Invalid IDLETIME value, must be >= 0
        RESTORE k x x FREQ 256 => -ERR Invalid FREQ value, must be >= 0 and <= 255
        RESTORE k x x FREQ x => -ERR value is not an integer or out of range
        RESTORE k x x FREQ 1 IDLETIME 1 => -ERR syntax error
        RESTORE k x x MORE => -ERR syntax error
        SET k v => +OK
        RESTORE k x x => -BUSYKEY Target key name already exists.
        RESTORE k x x replace => -ERR value is not an integer or out of range
        RESTORE k 0 x REPLACE => -ERR DUMP payload version or checksum are wrong
        GET k => "v"
    """,
    "how a value is kept": """
        OBJECT ENCODING k => nil
        OBJECT REFCOUNT k => nil
        OBJECT IDLETIME k => nil
        OBJECT FREQ k => nil
        SET k 9999 => +OK
        OBJECT ENCODING k => "int"
        OBJECT REFCOUNT k => :2147483647
        SET k -1 => +OK
        OBJECT ENCODING k => "int"
        OBJECT REFCOUNT k => :1
        SET k 10000 => +OK
        OBJECT REFCOUNT k => :1
        SET k 01 => +OK
        OBJECT ENCODING k => "embstr"
        OBJECT REFCOUNT k => :1
        SET k 01234567890123456789012345678901234567890123 => +OK
        OBJECT ENCODING k => "embstr"
        APPEND k 4 => :45
        object encoding k => "raw"
        OBJECT FREQ => -ERR wrong number of arguments for 'object|freq' command
        OBJECT FOO k => -ERR unknown subcommand 'FOO'. Try OBJECT HELP.
    """,
    "expire": """
        EXPIREAT k 4000000000 => :0
        SET k v => +OK
        EXPIREAT k 4000000000 XX => :0
        EXPIREAT k 4000000000 GT => :0
        EXPIREAT k 4000000000 NX => :1
        EXPIREAT k 4000000001 NX => :0
        EXPIREAT k 4000000000 GT => :0
        EXPIREAT k 4000000000 LT => :0
        PEXPIREAT k 4000000000001 GT => :1
        PEXPIRETIME k => :4000000000001
        PEXPIREAT k 4000000000000 LT => :1
        EXPIREAT k 4000000002 XX GT => :1
        EXPIRETIME k => :4000000002
        PERSIST k => :1
        PERSIST k => :0
        PERSIST none => :0
        EXPIREAT k 4000000000 LT => :1
        EXPIRE k 10 NX XX => -ERR NX and XX, GT or LT options at the same time are not compatible
        EXPIRE k 10 GT LT => -ERR GT and LT options at the same time are not compatible
        EXPIRE k 10 nx lt => -ERR NX and XX, GT or LT options at the same time are not compatible
        EXPIRE k 10 BAD => -ERR Unsupported option BAD
        EXPIRE k x BAD => -ERR Unsupported option BAD
        EXPIRE k x => -ERR value is not an integer or out of range
        EXPIRE k 9223372036854776 => -ERR invalid expire time in 'expire' command
        EXPIRE k 9223372036854775 => -ERR invalid expire time in 'expire' command
        PEXPIRE k 9223372036854775807 => -ERR invalid expire time in 'pexpire' command
        EXPIREAT k -9223372036854776 => -ERR invalid expire time in 'expireat' command
        EXPIRETIME k => :4000000000
        EXPIRE k -1 XX => :1
        EXISTS k => :0
        TTL k => :-2
        PTTL k => :-2
        EXPIRETIME k => :-2
        PEXPIRETIME k => :-2
        SET k v => +OK
        PEXPIREAT k 1 => :1
        GET k => nil
        SET k v => +OK
        PEXPIREAT k -1 GT => :0
        PEXPIRE k 0 => :1
        GET k => nil
    """,
    "deleting ends a time to live": """
        SET k v EXAT 4000000000 => +OK
        DEL k => :1
        SET k v => +OK
        EXPIRETIME k => :-1
    """,
    "the whole key space": """
        DBSIZE => :0
        RANDOMKEY => nil
        KEYS * => []
        SCAN 0 => ["0" []]
        MSET {t}1 a {t}2 b => +OK
        DBSIZE => :2
        KEYS {t}2 => ["{t}2"]
        SCAN 0 MATCH *1 COUNT 100 => ["0" ["{t}1"]]
        SCAN 0 TYPE hash COUNT 100 => ["0" []]
        FLUSHDB async => +OK
        DBSIZE => :0
        SET k v => +OK
        RANDOMKEY => "k"
        FLUSHALL => +OK
        GET k => nil
        FLUSHALL NOW => -ERR syntax error
    """,
    "what is no command": """
        FOO bar => -ERR unknown command 'FOO', with args beginning with: 'bar'_
        FOO => -ERR unknown command 'FOO', with args beginning with:_
        _TICK => -ERR unknown command '_TICK', with args beginning with:_
        CLUSTER FOO => -ERR unknown subcommand 'FOO'. Try CLUSTER HELP.
        GET => -ERR wrong number of arguments for 'get' command
        GET a b => -ERR wrong number of arguments for 'get' command
        SET a => -ERR wrong number of arguments for 'set' command
        CLIENT KILL => -ERR wrong number of arguments for 'client|kill' command
        CLIENT => -ERR wrong number of arguments for 'client' command
    """,
}

# Commands and options that Redis 7.0 lacks, so it cannot confirm them.
UNCONFIRMED = {
    "comparing conditions": """
        SET k 1 IFEQ 1 => nil
        EXISTS k => :0
        SET k 1 IFNE 1 => +OK
        SET k 2 IFNE 1 => nil
        SET k 2 IFEQ 1 => +OK
        SET k 3 ifeq 1 GET => "2"
        GET k => "2"
        SET k 3 IFEQ 2 GET EXAT 4000000000 => "2"
        GET k => "3"
        EXPIRETIME k => :4000000000
        SET k 4 IFEQ 3 KEEPTTL => +OK
        EXPIRETIME k => :4000000000
        SET k 5 IFNE 4 GET => "4"
        SET k 5 IFEQ => -ERR syntax error
        SET k 5 NX IFEQ 4 => -ERR syntax error
        SET k 5 IFEQ 4 XX => -ERR syntax error
        SET k 5 IFEQ 4 IFNE 5 => -ERR syntax error
        GET k => "4"
    """,
}


def parse(text: str) -> list[tuple[list[bytes], str]]:
    """The commands of a transcript and the replies they want."""
    steps = []
    for line in text.strip().splitlines():
        sent, _, reply = line.strip().partition(" => ")
        wanted = reply[:-1] + " " if reply.endswith(("'_", ":_")) else reply
        steps.append(([arg.encode() for arg in shlex.split(sent)], wanted))
    return steps


def shown(reply: Any) -> str:
    """A reply as the transcripts write it."""
    match reply:
        case None:
            return "nil"
        case SimpleReply() | resp.Simple():
            return "+" + reply.decode()
        case ErrorReply() | resp.ReplyError():
            return "-" + reply.decode()
        case bytes():
            return '"' + reply.decode() + '"'
        case int():
            return f":{reply}"
        case dict():
            return shown([part for field in reply.items() for part in field])
        case list():
            return "[" + " ".join(shown(item) for item in reply) + "]"
    raise TypeError(f"{reply!r} is no reply")


@pytest.mark.slow
@pytest.mark.parametrize("title", [*TRANSCRIPTS, *UNCONFIRMED])
def test_transcript(group: Group, title: str) -> None:
    for args, wanted in parse((TRANSCRIPTS | UNCONFIRMED)[title]):
        assert shown(group.execute(*args)) == wanted, args


@pytest.mark.parametrize("title", TRANSCRIPTS)
def test_redis_agrees(title: str, redis: Connection) -> None:
    redis.execute(b"FLUSHALL")
    for args, wanted in parse(TRANSCRIPTS[title]):
        assert shown(redis.execute(*args)) == wanted, args


def test_every_command_on_keys_is_in_a_transcript() -> None:
    from eraft.shardkv.command_table.specs import ALL_COMMANDS, Kind
    from eraft.shardkv.handlers import READS, WRITES

    def used(transcripts: dict[str, str]) -> set[bytes]:
        sent = [args for text in transcripts.values() for args, _ in parse(text)]
        return {b"|".join(args[:count]).upper() for args in sent for count in (1, 2)}

    confirmed, unconfirmed = used(TRANSCRIPTS), used(UNCONFIRMED)
    # These do not fit a transcript: an estimate, parts of backups, and a part of transactions.
    for name in {*READS, *WRITES} - {b"MEMORY|USAGE", b"ERAFT.FILL", b"ERAFT.RESTORE", b"WATCH"}:
        spec = ALL_COMMANDS[name]
        if not is_in_random_types(spec):  # `random_types` has those
            assert name in (confirmed if redis_has(spec) else unconfirmed)
    assert set(WRITES) == {name for name, spec in ALL_COMMANDS.items() if spec.kind is Kind.WRITE}
    assert set(READS) == {name for name, spec in ALL_COMMANDS.items() if spec.kind is Kind.READ}


def test_the_memory_of_a_key(group: Group) -> None:
    group.execute(b"SET", b"key", bytes(1000))
    assert 1003 < int(group.execute(b"MEMORY", b"USAGE", b"key")) < 1100
    assert group.execute(b"memory", b"usage", b"key", b"samples", b"0") is not None
    assert group.execute(b"MEMORY", b"USAGE", b"missing") is None
    assert group.execute(b"MEMORY", b"USAGE", b"key", b"SAMPLES", b"-1") == SYNTAX_ERROR


@pytest.mark.ci
def test_the_work_of_one_command_is_bounded(group: Group) -> None:
    keys = ["k"] * limits.COMMAND_KEYS
    assert group.execute("EXISTS", *keys) == 0
    for command in (["EXISTS", *keys, "k"], ["DEL", *keys, "k"], ["MSET", *keys, *keys, "k", "v"]):
        reply = group.execute(*command)
        assert isinstance(reply, resp.ReplyError)
        assert b"more keys than" in reply
    with pytest.raises(validation.CommandError, match="more arguments than"):
        validation.lookup([b"COMMAND", b"INFO", *[b"get"] * limits.SERVER_COMMAND_ARGS])
