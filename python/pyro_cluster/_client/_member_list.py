"""Merges the deltas that the nodes send into the list of a group's members (core/PROTOCOL.md#deltas-of-a-group)."""

from __future__ import annotations

from typing import Any, NamedTuple

_USUAL_FIELDS = {"zone": "", "weight": 1, "alive": True, "reason": "", "standby": False}


class MemberList(NamedTuple):
    """A group as a node has described it. Nothing in it is changed in place, so requests may overlap."""

    token: bytes
    by_id: dict[str, dict[str, Any]]

    def after(self, answer: dict[str, Any]) -> MemberList:
        """Return the list that results from the answer to a request with this list's token."""
        token = answer.get("token", "").encode()
        if "members" in answer:
            return MemberList(token, {member["id"]: member for member in answer["members"]})

        by_id = self.by_id.copy()
        for member_id in answer.get("left", ()):
            by_id.pop(member_id, None)
        for fields in answer.get("changed", ()):
            member = {"id": fields["uri"], **_USUAL_FIELDS, **fields}
            by_id[member["id"]] = member
        if "primary" in answer:
            for member_id, member in by_id.items():
                is_standby = member_id != answer["primary"]
                if member["standby"] != is_standby:
                    by_id[member_id] = {**member, "standby": is_standby}
        return MemberList(token, by_id)


NO_LIST = MemberList(b"", {})
