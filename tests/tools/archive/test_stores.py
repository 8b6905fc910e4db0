"""The URLs of stores, their listings, their faults and their keys."""

import json
import random
import ssl

import pytest

from bench.s3_server import CUT, SLOW_DOWN
from eraft.errors import ConfigError
from eraft.tools.archive import objects, resuming
from eraft.tools.archive.stores import open_store, patient, s3, urls
from eraft.tools.archive.stores.listing import Listing
from eraft.tools.archive.stores.store import StaleKeys, StoreFailed, StoreRefused
from eraft.tools.certificates import ca
from tests.sim.archiving import DictStore

pytestmark = pytest.mark.slow

URL = "s3://bucket/prod"


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch, tmp_path):
    monkeypatch.setattr(patient, "_PAUSE_S", 0.0001)
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    "url",
    [
        *("", f'"{URL}"', f"'{URL}'", f" {URL}", f"\ufeff{URL}", f"{URL}\r", f"{URL} # ours"),
        *('"/mnt/archive"', "/mnt/archive\r", "arn:aws:s3:::bucket/prod", "minio:bucket", "s3://"),
        *(f"{URL}?a=b:c@d&e=hush", "s3://key:hush/hush@bucket", "https://key:hush@host/bucket"),
        f"{URL}&secret=hush",
        *("s3://key:hush@bucket", "s3://bucket//prod", "s3://bucket/$STAGE", "b.s3.amazonaws.com"),
    ],
)
def test_a_near_miss_is_refused_without_its_secret(url, bucket, cli, tmp_path):
    result = cli("archive", "status", url)
    assert result.status == 2 and "give s3://bucket/prefix" in result.err
    assert result.err[:-1].isprintable() and "hush" not in result.err
    assert not [*tmp_path.iterdir()]


@pytest.mark.parametrize("url", ["a b", "./a:b", "/mnt/it's/14:05", "s3://b", "s3://a.b/c=d/e f/"])
def test_an_unusual_name_is_no_near_miss(url):
    assert not urls.flaw_of(url)


def test_an_archive_under_a_near_miss_opens_with_a_warning(bucket, tmp_path):
    name = objects.log_name(7)
    bucket.put(f"prod?secret=hush/{name}", b"old")
    (tmp_path / "minio:bucket/log").mkdir(parents=True)
    (tmp_path / "minio:bucket" / name).write_bytes(b"old")
    for url in (f"{URL}?secret=hush", "minio:bucket"):
        with pytest.warns(UserWarning, match="but it has an archive"):
            store = open_store(url)
        assert store.read(name) == b"old" and "hush" not in store.url


@pytest.mark.parametrize(("mark", "value"), [("", '"hush"'), ("", "hush\r"), ("\ufeff", "hush")])
def test_a_variable_with_the_marks_of_its_file_is_named(mark, value, bucket, monkeypatch):
    monkeypatch.setenv(f"{mark}AWS_SECRET_ACCESS_KEY", value)
    with pytest.raises(ConfigError, match="AWS_SECRET_ACCESS_KEY") as caught:
        open_store(URL)
    assert "hush" not in str(caught.value)


@pytest.mark.parametrize("seed", range(20))
def test_a_listing_finds_its_ends_across_holes_and_foreign_files(seed):
    rng, store = random.Random(seed), DictStore()
    sequences = sorted(rng.sample(range(1, 10 ** rng.randint(2, 7)), rng.randint(1, 50)))
    for name in (*map(objects.log_name, sequences), "log/.a", "log/README", f"log/{5:016}.bak"):
        store.create(name, b"")
    listing, middle = Listing(store), len(sequences) // 2
    assert (listing.first, listing.last()) == (sequences[0], sequences[-1])
    assert [it for it, _ in listing.since(sequences[middle])] == sequences[middle:]


def test_the_end_of_a_long_archive_is_found_without_its_names(bucket):
    bucket.names = [f"prod/{objects.log_name(it)}" for it in range(1, 200_001)]
    assert Listing(open_store(URL)).last() == 200_000
    assert bucket.counts["listed"] < 2000 and bucket.counts["requests"] < 30


@pytest.mark.parametrize("fault", [CUT, SLOW_DOWN, (409, "ConditionalRequestConflict")])
def test_each_call_outlasts_a_passing_fault(fault, bucket):
    store = open_store(URL)
    bucket.fault = lambda _: fault if bucket.counts["requests"] % 8 else None
    store.create("log/1", b"an object")
    assert (store.read("log/1"), store.read("log/1", 3)) == (b"an object", b"ect")
    assert store.list("log", "0", 9).names == ["1"]
    store.delete("log/1")
    assert store.read("log/1") is None


def test_only_a_store_that_has_answered_is_waited_for_long(bucket, monkeypatch):
    monkeypatch.setattr(patient, "_FIRST_PATIENCE_S", 0)
    store, faults = open_store(URL), iter([SLOW_DOWN, None, SLOW_DOWN, None])
    bucket.fault = lambda _: next(faults)
    with pytest.raises(StoreFailed, match="SlowDown"):
        store.read("log/1")
    assert [store.read("log/1"), store.read("log/1")] == [None, None]


@pytest.mark.parametrize(
    ("fault", "why"),
    [
        ((501, "NotImplemented"), "conditional writes"),
        ((403, "InvalidObjectState"), "storage class"),
    ],
)
def test_a_refusal_names_what_the_store_lacks(fault, why, bucket):
    bucket.fault = lambda _: fault
    with pytest.raises(StoreRefused, match=why):
        open_store(URL).create("log/1", b"")


def test_a_store_that_ignores_conditional_writes_is_refused(bucket):
    bucket.fault = lambda request: request.headers.__delitem__("If-None-Match")
    with pytest.raises(ConfigError, match="ignores conditional writes"):
        resuming._probe(open_store(URL))


def test_keys_are_renewed_from_a_file_but_not_from_the_environment(bucket, monkeypatch, tmp_path):
    file, text = tmp_path / "keys", "[default]\naws_access_key_id={}\naws_secret_access_key=s\n"
    bucket.key_id = "second"
    with pytest.raises(StaleKeys, match="keys in the environment"):
        open_store(URL).read("log/1")
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(file))
    file.write_text(text.format("first"))
    store = open_store(URL)
    with pytest.raises(StoreRefused, match=r"refuses the keys \(shared-credentials-file"):
        store.read("log/1")
    file.write_text(text.format("second"))
    assert store.create("log/1", b"")


def test_keys_that_change_right_after_the_start_are_renewed(bucket, monkeypatch, tmp_path):
    file, text = tmp_path / "keys", "[default]\naws_access_key_id={}\naws_secret_access_key=s\n"
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(file))
    file.write_text(text.format("first"))
    store = open_store(URL)
    for bucket.key_id in ("second", "third"):
        file.write_text(text.format(bucket.key_id))
        assert store.create(f"log/{bucket.key_id}", b"")


@pytest.mark.parametrize("name", ["locked", "jobs--use1-az4--x-s3", "jobs--use1-az4--xa-s3"])
def test_each_kind_of_bucket_gets_the_checksum_that_it_takes(name, bucket):
    store = open_store(f"s3://{name}/prod")
    assert [store.create(f"log/{it}", b"an object") for it in "121"] == [True, True, False]
    assert store.read("log/2") == b"an object"
    assert store.list("log", "1", 9).names == ["2"]


def test_expired_keys_in_the_environment_are_named_in_one_line(bucket, cli, monkeypatch, caplog):
    monkeypatch.setenv("AWS_SESSION_TOKEN", "hush")
    monkeypatch.setenv("AWS_CREDENTIAL_EXPIRATION", "2020-01-01T00:00:00Z")
    with pytest.raises(StaleKeys):
        open_store(URL).read("log/1")
    result = cli("archive", "status", URL)
    assert (result.status, result.err.count("\n"), caplog.text) == (1, 1, "")
    assert "the temporary keys (env) have expired" in result.err


def test_expired_keys_of_a_program_are_named_until_it_renews_them(bucket, monkeypatch, tmp_path):
    def hand_out(year):
        keys = {"Version": 1, "AccessKeyId": "first", "SecretAccessKey": "s", "SessionToken": "t"}
        (tmp_path / "keys").write_text(json.dumps(keys | {"Expiration": f"{year}-01-01T00:00:00Z"}))

    (tmp_path / "config").write_text("[default]\ncredential_process=cat keys")
    monkeypatch.setenv("AWS_CONFIG_FILE", "config")
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    hand_out(2020)
    store = open_store(URL)
    with pytest.raises(StoreRefused, match=r"keys \(custom-process\) have expired"):
        store.read("log/1")
    hand_out(2999)
    assert store.create("log/1", b"")


def test_a_missing_token_of_a_service_account_is_named(bucket, monkeypatch, caplog):
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/archiver")
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "lost-token")
    with pytest.raises(StoreRefused, match=r"cannot be renewed: .*lost-token"):
        open_store(URL).read("log/1")
    assert "Traceback" not in caplog.text


def test_the_ca_of_a_store_is_renewed_from_the_config_file(bucket, monkeypatch, tmp_path):
    for name in ("old", "new"):
        (tmp_path / name).mkdir()
        ca.make(tmp_path / name, name).issue("store", ["127.0.0.1"], 30)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("new/store.crt", "new/store.key")
    bucket.get_request = lambda: (tls.wrap_socket(bucket.socket.accept()[0], True), None)
    monkeypatch.setattr(patient, "_FIRST_PATIENCE_S", 0)
    monkeypatch.setenv("AWS_ENDPOINT_URL", f"https://127.0.0.1:{bucket.server_port}")
    monkeypatch.setenv("AWS_CONFIG_FILE", "config")
    monkeypatch.delenv("AWS_CA_BUNDLE", raising=False)
    (tmp_path / "config").write_text("[default]\nca_bundle=old/ca.crt")
    store = open_store(URL)
    (tmp_path / "config").write_text("[default]\nca_bundle=new/ca.crt")
    for renew_s in (3600, 3600, 0):  # only the last failure makes a new client
        monkeypatch.setattr(s3, "_RENEW_S", renew_s)
        with pytest.raises(StoreFailed, match="SSL validation"):
            store.read("log/1")
    assert store.read("log/1") is None


def test_a_missing_program_for_the_keys_is_named(bucket, monkeypatch, tmp_path):
    (tmp_path / "config").write_text("[default]\ncredential_process=./lost-program")
    monkeypatch.setenv("AWS_CONFIG_FILE", "config")
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    with pytest.raises(ConfigError, match=r"cannot log in: .*lost-program"):
        open_store(URL)
