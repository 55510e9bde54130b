"""The accounts of the matrix. The team may use Orders, billing, audit, and the topics and consumer groups of single rows."""
import json
from typing import NamedTuple

from matrix.columns import ACCOUNTS, USERS
from matrix.tables import Code


class Account(NamedTuple):
    name: str
    secret: str


OPERATOR = Account("operator", "operator-secret")
TEAM = Account("shop-team", "team-secret")
# Accounts of RocketMQ 4 have no wildcards, so their file lists the names for each of these numbers.
ROW_NUMBERS = range(100, 500)


def broker_keys(access):
    if access == ACCOUNTS:
        return {"aclEnable": "true"}
    if access == USERS:
        return {
            "authenticationEnabled": "true",
            "authorizationEnabled": "true",
            "authenticationMetadataProvider": "org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider",
            "authorizationMetadataProvider": "org.apache.rocketmq.auth.authorization.provider.LocalAuthorizationMetadataProvider",
            "initAuthenticationUser": json.dumps({"username": OPERATOR.name, "password": OPERATOR.secret}),
            "innerClientAuthenticationCredentials": json.dumps({"accessKey": OPERATOR.name, "secretKey": OPERATOR.secret}),
        }
    return {}


def accounts_file():
    """Returns the text of plain_acl.yml."""
    topics = ["Orders", *(f"Own{number}" for number in ROW_NUMBERS)]
    groups = ["billing", "audit", *(f"own{number}" for number in ROW_NUMBERS)]
    operator = {"accessKey": OPERATOR.name, "secretKey": OPERATOR.secret, "admin": True}
    team = {"accessKey": TEAM.name, "secretKey": TEAM.secret, "admin": False, "defaultTopicPerm": "DENY", "defaultGroupPerm": "DENY",
            "topicPerms": [f"{topic}=PUB|SUB" for topic in topics], "groupPerms": [f"{group}=SUB" for group in groups]}
    return json.dumps({"globalWhiteRemoteAddresses": ["127.0.0.8"], "accounts": [operator, team]}, indent=1)


def create_user(master, account, resources):
    """Creates a user of ACL 2.0 who may send to, consume and look at the resources."""
    master.call(Code.CREATE_USER, {"username": account.name, "password": account.secret, "userType": "Normal"}, username=account.name)
    entries = [{"resource": resource, "actions": ["Pub", "Sub", "Get"], "decision": "Allow"} for resource in resources]
    subject = f"User:{account.name}"
    master.call(Code.CREATE_POLICY, {"subject": subject, "policies": [{"entries": entries}]}, subject=subject)


def create_team_user(master):
    create_user(master, TEAM, ["Topic:Orders", "Topic:Own*", "Group:billing", "Group:audit", "Group:own*"])
