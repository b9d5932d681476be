"""A reference for the checkers: decides the models by their definitions, for histories of a few transactions.

It tries all orders of the transactions, all snapshots, all version orders, and all choices of the ``info`` transactions
that took effect. It shares no code or idea with the checkers.
"""

from copy import copy
from itertools import combinations, pairwise, permutations, product
from math import prod

from quorumquake.checkers.models import TABLE, stronger
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK

NEVER = 10**9  # the completion of a transaction that has none
IMPOSSIBLE = "impossible"  # the writer of a value that no transaction can have written


class Txn:
    def __init__(self, number, invoked):
        self.number = number
        self.invoked, self.completed, self.returned = invoked.index, NEVER, NEVER
        self.process, self.type, self.value = invoked.process, INFO, invoked.value
        self.known = False  # whether nil in a read means the initial state

    def __eq__(self, other):
        return isinstance(other, Txn) and self.number == other.number

    def __hash__(self):
        return self.number

    def complete(self, op):
        self.returned = op.index
        self.type, self.value, self.known = op.type, op.value, op.type == OK
        if op.type == OK:
            self.completed = op.index

    def writes(self):
        found = {}
        for f, key, value in self.value:
            if f != "r":
                found.setdefault(key, []).append(value)
        return found

    def is_known(self, value):
        return self.known or value is not None


def transactions(ops):
    found, running = [], {}
    for op in ops:
        if op.type == INVOKE:
            running[op.process] = Txn(len(found), op)
            found.append(running[op.process])
        else:
            running.pop(op.process).complete(op)
    return found


def verdicts(ops, family):
    """Return whether each model holds."""
    txns = transactions(ops)
    certain = [txn for txn in txns if txn.type == OK]
    perhaps = [txn for txn in txns if txn.type == INFO]
    sets = [set(some) for size in range(len(perhaps) + 1) for some in combinations(perhaps, size)]
    lists = family == "list-append"
    known = list(with_known_writers(txns, lists))
    models = {}
    checks = (read_uncommitted, read_committed, read_atomic, causal, snapshot_isolation, serializable)
    for row, check in zip(TABLE.values(), checks, strict=True):
        for model, before in zip(row, (no_order, process_order, realtime_order), strict=True):
            if model is None:
                continue
            if check in (read_atomic, causal):
                # What breaks a model also breaks those that let a transaction see more.
                weaker = [other for other in models if model in stronger(other)]
                models[model] = all(models[other] for other in weaker) and any(
                    read_committed(chosen, lists, before) and check(chosen, lists, before)
                    for some in sets
                    for each in known
                    for chosen in [[txn for txn in each if txn in certain or txn in some]]
                )
            elif check is read_uncommitted:
                models[model] = any(check(each, lists, before) for each in known)
            elif check is read_committed:
                models[model] = any(
                    check([txn for txn in each if txn in certain or txn in some], lists, before)
                    for some in sets
                    for each in ([txns] if lists else known)
                )
            else:
                models[model] = any(check([*certain, *some], lists, before) for some in sets)
    return models


def choices(txns, lists):
    """Count the choices of ``with_known_writers``."""
    return prod(len(writes) for writes in possible_writes(txns, lists)[1].values())


def with_known_writers(txns, lists):
    """Make all written values unique: yield the transactions once for each choice of the writes that the reads saw.

    Only the weak models need this. The others execute the transactions in an order, which needs no writers.
    """
    writes, seen = possible_writes(txns, lists)
    for choice in product(*seen.values()):
        wrote = dict(zip(seen, choice, strict=True))
        yield [renamed(txn, writes, wrote, lists) for txn in txns]


def possible_writes(txns, lists):
    """Return the writes of each repeated value, and for each read of such a value the writes that it may have seen."""
    writes = {}
    for txn in txns:
        for place, (f, key, value) in enumerate(txn.value):
            if f != "r":
                writes.setdefault((key, value), []).append((txn.type == FAIL, txn, place))
    writes = {what: [each for each in found if not each[0]] for what, found in writes.items()}
    writes = {what: found for what, found in writes.items() if len(found) > 1}
    seen = {}  # by key, place and value; the place is that of a read, or of an element in the lists of the key
    for txn in txns:
        for place, (f, key, value) in enumerate(txn.value):
            if f == "r":
                shown = enumerate(value or ()) if lists else [((txn.number, place), value)]
                seen |= {(key, at, each): writes[key, each] for at, each in shown if (key, each) in writes}
    return writes, seen


def renamed(txn, writes, wrote, lists):
    """Return the transaction with the write added to each repeated value."""

    def write(key, value, mine):
        return (value, *mine) if (key, value) in writes else value

    def read(key, at, value):
        if (key, at, value) not in wrote:
            return value
        _, other, place = wrote[key, at, value]
        return (value, other.number, place)

    found = copy(txn)
    found.value = []
    for place, (f, key, value) in enumerate(txn.value):
        if f != "r":
            found.value.append([f, key, write(key, value, (txn.number, place))])
        elif lists:
            found.value.append([f, key, value and [read(key, at, each) for at, each in enumerate(value)]])
        else:
            found.value.append([f, key, read(key, (txn.number, place), value)])
    return found


def no_order(one, other):
    return False


def process_order(one, other):
    return one.process == other.process and one.completed < other.invoked


def realtime_order(one, other):
    return one.completed < other.invoked


def execute(txn, state, lists):
    """Return the state after the transaction; None if its reads do not match the state."""
    state = dict(state)
    for f, key, value in txn.value:
        now = state.get(key, () if lists else None)
        if f == "append":
            state[key] = (*now, value)
        elif f == "w":
            state[key] = value
        elif txn.is_known(value):
            seen = tuple(value or ()) if lists else value
            if seen != now:
                return None
    return state


def serializable(txns, lists, before):
    dead_ends = set()

    def search(left, state):
        if not left:
            return True
        here = (frozenset(txn.number for txn in left), frozenset(state.items()))
        if here in dead_ends:
            return False
        dead_ends.add(here)
        for txn in left:
            if any(before(other, txn) for other in left if other is not txn):
                continue
            following = execute(txn, state, lists)
            if following is not None and search([other for other in left if other is not txn], following):
                return True
        return False

    return search(txns, {})


def snapshot_isolation(txns, lists, before):
    """Search for a commit order in which each transaction reads the state after a prefix of the order."""

    dead_ends = set()

    def search(left, done, states):
        if not left:
            return True
        # Snapshots that are too old for all remaining transactions make no difference.
        oldest = min(first_snapshot(txn, done, before) for txn in left)
        recent = tuple(frozenset(state.items()) for state in states[oldest:])
        here = (frozenset(txn.number for txn in left), tuple(txn.number for txn in done[oldest:]), recent)
        if here in dead_ends:
            return False
        dead_ends.add(here)
        for txn in left:
            if any(before(other, txn) for other in left if other is not txn):
                continue
            for start in range(first_snapshot(txn, done, before), len(states)):
                seen, missed = done[:start], done[start:]
                if any(set(other.writes()) & set(txn.writes()) for other in missed):
                    continue
                following = execute(txn, states[start], lists)
                if following is None:
                    continue
                merged = states[-1] | {key: following[key] for key in txn.writes()}
                rest = [other for other in left if other is not txn]
                if search(rest, [*seen, *missed, txn], [*states, merged]):
                    return True
        return False

    return search(txns, [], [{}])


def first_snapshot(txn, done, before):
    """Return how many of the committed transactions ``txn`` must see, in the order of their commits."""
    return max((at + 1 for at, other in enumerate(done) if before(other, txn)), default=0)


def read_atomic(txns, lists, before):
    """Return whether a commit order exists in which each transaction sees whole transactions.

    A transaction sees those that precede it and those whose values it read. Of each key it reads what the last writer
    among these left.
    """
    wrote = {(key, value): txn for txn in txns for key, values in txn.writes().items() for value in values}
    sees = {txn: {other for other in txns if other is not txn and before(other, txn)} for txn in txns}
    for txn in txns:
        for key, value in external_reads(txn, lists):
            shown = [] if value in (None, []) else value[-1:] if lists else [value]
            if any((key, each) not in wrote for each in shown):
                return False
            sees[txn] |= {wrote[key, each] for each in shown} - {txn}
    return any_commit_order(txns, lists, sees)


def causal(txns, lists, before):
    """Do the same if a transaction also sees all that these saw, and the writers of all elements of a list."""
    wrote = {(key, value): txn for txn in txns for key, values in txn.writes().items() for value in values}
    sees = {txn: {other for other in txns if other is not txn and before(other, txn)} for txn in txns}
    for txn in txns:
        for key, value in external_reads(txn, lists):
            shown = [] if value is None else value if lists else [value]
            if any((key, each) not in wrote for each in shown):
                return False
            sees[txn] |= {wrote[key, each] for each in shown} - {txn}
    for _ in txns:
        for txn in txns:
            sees[txn] = sees[txn].union(*(sees[other] for other in sees[txn]))
    return any_commit_order(txns, lists, sees)


def external_reads(txn, lists):
    """Return what the reads say about other transactions: values, or lists without the elements of the reader."""
    own = {}
    for f, key, value in txn.value:
        if f != "r":
            own.setdefault(key, []).append(value)
        elif txn.is_known(value) and (lists or key not in own):
            mine = own.get(key, [])
            yield key, value[: -len(mine)] if value and mine else value


def any_commit_order(txns, lists, sees):
    def search(left, state, states):
        if not left:
            return True
        for txn in left:
            if any(other in left for other in sees[txn]):
                continue
            seen = {}
            for other in states:  # in their commit order
                if other in sees[txn]:
                    seen |= {key: states[other][key] for key in other.writes()}
            if execute(txn, seen, lists) is None:
                continue
            after = dict(state)
            for key, values in txn.writes().items():
                after[key] = (*after.get(key, ()), *values) if lists else values[-1]
            if search([other for other in left if other is not txn], after, {**states, txn: after}):
                return True
        return False

    return search(txns, {}, {})


def version_orders(txns):
    """Yield all combinations of the orders of each key's writers."""
    keys = sorted({key for txn in txns for key in txn.writes()}, key=str)
    orders = [list(permutations([txn for txn in txns if key in txn.writes()])) for key in keys]
    for choice in product(*orders):
        yield dict(zip(keys, choice, strict=True))


def read_committed(txns, lists, before):
    """Search for version orders in which reads see only final values of committed transactions, without a cycle."""
    return any(flows_forward(txns, order, lists, before) for order in version_orders(txns))


def flows_forward(txns, order, lists, before):
    edges = {(a, b) for a in txns for b in txns if a is not b and before(a, b)}
    for writers in order.values():
        edges |= set(pairwise(writers))
    for txn in txns:
        written = {}
        for f, key, value in txn.value:
            if f != "r":
                written.setdefault(key, []).append(value)
            elif txn.is_known(value):
                find = writer_of_list if lists else writer_of_value
                writer = find(txn, value, order.get(key, ()), key, written.get(key, []))
                if writer == IMPOSSIBLE:
                    return False
                if writer not in (None, txn):
                    edges.add((writer, txn))
    if not lists and not all(follows_its_read(txn, order) for txn in txns):
        return False
    return not cyclic(txns, edges)


def follows_its_read(txn, order):
    """Return whether the versions that the transaction wrote follow the versions that it had read."""
    for key, source in first_reads(txn).items():
        writers = order[key]
        writer = next((one for one in writers if one is not txn and one.writes()[key][-1] == source), None)
        if writer is not None and writers.index(writer) > writers.index(txn):
            return False
    return True


def writer_of_list(txn, value, writers, key, written):
    """Return the writer of the last element; None for an empty list, ``IMPOSSIBLE`` for one that the order forbids."""
    left, last = list(value or ()), None
    for writer in writers:
        if not left:
            break
        own = writer.writes()[key]
        if writer is txn:
            own = own[: len(written)]
            if own and own[: len(left)] == left:
                return txn
        if left[: len(own)] != own:
            return IMPOSSIBLE
        if own:
            last = writer
        left = left[len(own) :]
    return IMPOSSIBLE if left else last


def writer_of_value(txn, value, writers, key, written):
    if value is None:
        return None
    if value in written:
        return txn
    return next((writer for writer in writers if writer is not txn and writer.writes()[key][-1] == value), IMPOSSIBLE)


def first_reads(txn):
    """Return the first value read of each key that the transaction read first and then wrote."""
    found, passed = {}, set()
    for f, key, value in txn.value:
        if f == "r" and key not in passed and txn.is_known(value):
            found[key] = value
        passed.add(key)
    return {key: value for key, value in found.items() if key in txn.writes()}


def cyclic(txns, edges):
    left = set(txns)
    while True:
        free = {txn for txn in left if not any((other, txn) in edges for other in left)}
        if not free:
            return bool(left)
        left -= free


def read_uncommitted(txns, lists, before):
    """Return whether the order of the writes has no cycle, as far as the reads reveal this order."""
    committed = counting(txns, lists)
    wrote = {(key, value): txn for txn in txns for key, values in txn.writes().items() for value in values}
    installed = list_order(committed, wrote) if lists else register_order(committed, wrote)
    if installed is None:
        return False
    edges = installed | {(a, b) for a, b in permutations(committed, 2) if before(a, b)}
    return not cyclic(committed, {(a, b) for a, b in edges if a is not b})


def list_order(committed, wrote):
    """Return pairs of writers, in the order on which all reads of lists agree; None if a read is impossible."""
    reads = {}
    for txn in committed:
        for f, key, value in txn.value:
            if f == "r" and value:
                reads.setdefault(key, []).append(value)
    every = [(key, value) for key, values in reads.items() for value in values]
    if any(len(set(value)) < len(value) or any((key, each) not in wrote for each in value) for key, value in every):
        return None
    edges = set()
    for key in {key for key, _ in wrote}:
        known = [each for each in agreed(reads.get(key, [])) if wrote[key, each] in committed]
        later = [v for (k, v), txn in wrote.items() if k == key and txn in committed and v not in known]
        edges |= {(wrote[key, a], wrote[key, b]) for a, b in [*combinations(known, 2), *product(known, later)]}
    return edges


def register_order(committed, wrote):
    """Return pairs of writers, the second of which read from the first; None if no transaction wrote a value read."""
    edges = set()
    for txn in committed:
        if any(f == "r" and value is not None and (key, value) not in wrote for f, key, value in txn.value):
            return None
        for key, value in first_reads(txn).items():
            writer = wrote.get((key, value))
            if writer in committed and value == writer.writes()[key][-1]:
                edges.add((writer, txn))
    return edges


def agreed(reads):
    """Return the longest prefix on which all reads of a key agree."""
    longest = max(reads, key=len, default=[])
    for read in reads:
        same = next((at for at, (a, b) in enumerate(zip(read, longest, strict=False)) if a != b), None)
        if same is not None:
            longest = longest[:same]
    return longest


def counting(txns, lists):
    """Return the transactions that took effect: the ``ok`` ones, and ``info`` ones whose writes these have read."""
    found = [txn for txn in txns if txn.type == OK]
    for txn in found:  # the loop extends the list
        for f, key, value in txn.value:
            if f == "r" and value is not None:
                seen = value if lists else [value]
                found += [
                    other
                    for other in txns
                    if other.type == INFO and other not in found and set(other.writes().get(key, ())) & set(seen)
                ]
    return found
