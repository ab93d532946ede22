"""A plugin for pytest that names the tests of each client library that fail against raft-server.

A listed test that passes or does not exist fails the run.
"""

import os

import pytest

NO_PIFPAF = "it suspends members, which it finds by the command line that the tool pifpaf gives etcd"
EXPECTED_FAILURES = {
    "etcd3": {
        "test_get_key_serializable": NO_PIFPAF,
        "test_get_prefix_serializable": NO_PIFPAF,
        "test_member_list": "it wants the member names that the tool pifpaf gives, and peer URLs without TLS",
        "test_user_pwd_auth": "it patches the module `etcdrpc`, which it cannot import, before it sends anything",
    },
    "aetcd": {},
}
CLIENT = os.environ["CLIENT"]


def pytest_configure():
    if CLIENT == "etcd3":
        from hypothesis import HealthCheck, Phase, settings

        # Each example starts etcdctl. The tests are older than the checks of Hypothesis that they violate.
        settings.register_profile(
            "short", max_examples=3, phases=[Phase.generate], suppress_health_check=list(HealthCheck)
        )
        settings.load_profile("short")


def pytest_collection_modifyitems(items):
    reasons = EXPECTED_FAILURES[CLIENT]
    if absent := reasons.keys() - {item.name for item in items}:
        raise pytest.UsageError(f"{CLIENT} has no tests with the names {sorted(absent)}")
    for item in items:
        if item.name in reasons:
            item.add_marker(pytest.mark.xfail(reason=reasons[item.name], strict=True))
