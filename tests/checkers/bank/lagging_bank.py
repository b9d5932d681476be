"""Histories of a correct bank whose clients overlap, whose reads may lag, and whose transfers may time out."""

import random

from tests.checkers.collections.writing import Writer


def request(source, target, amount):
    return {"from": source, "to": target, "amount": amount}


def moved(balances, transfer, times=1):
    after = dict(balances)
    after[transfer["from"]] -= times * transfer["amount"]
    after[transfer["to"]] += times * transfer["amount"]
    return after


def lagging_bank(seed, operations, *, lag=20, accounts=4, timeouts=0.1, first=True, final=True, wrong=None):
    """Return the operations. ``wrong`` is the outcome of one transfer in the middle, and how often it takes effect."""
    draw, world = random.Random(seed), Writer()
    states = [dict.fromkeys(range(accounts), 10**6)]
    late, running, threads = [], {}, list(range(5))
    if first:
        world.do(0, "read", None, states[0])
    while operations or world.open:
        if late and draw.random() < 0.05:
            states.append(moved(states[-1], late.pop(draw.randrange(len(late)))))
        thread = draw.randrange(len(threads))
        process = threads[thread]
        if process in running:
            result, outcome = running.pop(process)
            world.end(process, result, outcome)
            threads[thread] += len(threads) * (outcome == "info")
        elif process not in world.open:
            if operations:
                operations -= 1
                transfer = request(*draw.sample(range(accounts), 2), draw.randint(1, 9))
                world.begin(process, *draw.choice([("read", None), ("transfer", transfer)]))
        elif world.open[process][0] == "read":
            running[process] = states[max(0, len(states) - 1 - draw.randint(0, lag))], "ok"
        else:
            transfer = world.open[process][1]
            outcome = "info" if draw.random() < timeouts else draw.choice(["ok"] * 5 + ["fail"])
            times = int(outcome == "ok")
            if wrong and len(world.ops) > 2 * operations:
                (outcome, times), wrong = wrong, None
            states.append(moved(states[-1], transfer, times))
            late += [transfer] * (outcome == "info" and draw.random() < 0.7)
            running[process] = None, outcome
    world.do(threads[0], "transfer", request(0, 1, 1))  # so that no read that lags is final
    if final:
        world.do(threads[0], "read", None, moved(states[-1], request(0, 1, 1)))
    return world.ops
