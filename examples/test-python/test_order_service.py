"""Run with: rmq run --topic Orders --topic Timeouts --topic Invoices --topic Cancellations -- pytest"""

import subprocess

import pytest
from order_service import OrderService


def rmq(arguments):
    result = subprocess.run(["rmq", *arguments.split()], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr


def expect(topic, order, count):
    """Waits for the messages about an order, and then for one more second, in which no further one may arrive."""
    if count > 0:
        rmq(f"consume {topic} --key {order} --count {count} --within 60s")
    rmq(f"consume {topic} --key {order} --exactly {count} --within 1s")


@pytest.fixture(scope="module")
def service():
    # A new group of gRPC consumers gets the messages since its creation.
    rmq("group create billing")
    rmq("group create cancelling")
    service = OrderService()
    yield service
    service.close()


@pytest.fixture(autouse=True)
def without_faults():
    yield
    rmq("fault clear")


def test_takes_an_order_while_the_broker_is_busy(service):
    rmq("fault add send --topic Orders --error SYSTEM_BUSY --count 4")
    service.place("order-1")
    expect("Invoices", "order-1", 1)


def test_bills_a_duplicate_once(service):
    rmq("fault add deliver --topic Orders --duplicate")
    service.place("order-2")
    expect("Invoices", "order-2", 1)


def test_cancels_an_unpaid_order_after_thirty_minutes(service):
    service.place("order-3")
    service.place("order-4")
    service.pay("order-4")
    rmq("fast-forward 29m")
    expect("Cancellations", "order-3", 0)
    rmq("fast-forward 1m")
    expect("Cancellations", "order-3", 1)
    expect("Cancellations", "order-4", 0)
