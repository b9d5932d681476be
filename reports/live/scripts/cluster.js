// The cluster as a picture: its zones, servers and clients, and each fault on its server or link.

import { byName, clamp, count, element, having, part } from "../../timeline/scripts/text.js";
import { fill, inForce, lapse, OLD_MEASURE_S } from "./dom.js";

const ROOMY = 12; // servers; more get small tiles, and so do fewer if the picture would hide one
const MOST_LINES = 8; // of one fault; with more, only the tiles show its ends

/** @type {Record<string, {target: string, title: string} | undefined>} */
export const ROLES = {
  pd: { target: "pds", title: "All PD" },
  kv: { target: "stores", title: "All stores" },
  tidb: { target: "tidb", title: "All TiDB" },
};

/**
 * Show the cluster. In a lab, whatever can be a target is a button.
 * @param {Live.Snapshot} snapshot @param {boolean} takesOrders
 * @param {string} chosen the first end of a link that the user chooses
 */
export function showCluster(snapshot, takesOrders, chosen) {
  const faults = inForce(snapshot);
  const ends = new Set(faults.flatMap(({ links }) => links.flat()));
  const nodes = snapshot.nodes.toSorted((a, b) => +(b.role === "pd") - +(a.role === "pd") || byName(a.name, b.name));
  const mostLeaders = Math.max(1, ...nodes.map((node) => node.leaders ?? 0));

  /** @param {string} name @param {string} className @param {...Child} children */
  function target(name, className, ...children) {
    const made = element(takesOrders ? "button" : "div", className, ...children);
    made.classList.toggle("chosen", name === chosen);
    return having(made, { "data-key": name, "data-do": "target" });
  }

  /** @param {string} name @param {string} className @param {...Child} lines */
  function tile(name, className, ...lines) {
    const own = faults.filter((fault) => fault.nodes.includes(name));
    const made = target(name, `tile ${className}`, ...lines);
    made.classList.toggle("hit", own.length > 0);
    made.classList.toggle("end", ends.has(name));
    if (own.length) made.append(element("span", "tags", ...own.map(({ kind }) => element("span", "tag", kind))));
    return made;
  }

  /** @param {Live.Node} node */
  function server(node) {
    const leads = node.role === "pd" ? (node.pd_view === "leader" ? "leader" : "") : (node.leaders ?? "");
    const words = typeof leads === "number" ? count(leads, "leader") : leads;
    const lines = [
      element("span", "name", element("b", "", node.name), " ", element("span", "sub", words)),
      typeof leads === "number" && having(element("span", "share"), { style: `--share: ${leads / mostLeaders}` }),
      element("span", "states", ...statesOf(node, snapshot.now)),
    ];
    const isDown = node.ours !== "running" && node.ours !== "";
    return tile(node.name, `${node.role === "pd" ? "pd" : ""} ${isDown ? "down" : ""}`, ...lines);
  }

  const hasZones = nodes.some((node) => node.zone);
  const groups = [...Map.groupBy(nodes, (node) => (hasZones ? node.zone : node.role))];
  if (hasZones) groups.sort(([a], [b]) => byName(a, b));
  const boxes = groups.map(([name, members]) => {
    const group = hasZones ? name && { target: `zone=${name}`, title: `Zone ${name}` } : ROLES[name];
    const title = group ? target(group.target, "title", group.title) : element("div", "title", name || "No zone");
    return element("div", "group", title, element("div", "tiles", ...members.map(server)));
  });
  const reads = snapshot.rate_of === "payments" ? ", plus reads" : "";
  const rate = element("span", "sub", snapshot.rate === null ? "" : `${snapshot.rate} ${snapshot.rate_of}/s${reads}`);
  const clients = tile("clients", "clients", element("span", "name", element("b", "", "Clients"), " ", rate));
  const roles = [...new Set(hasZones && takesOrders ? nodes.map((node) => node.role) : [])]
    .flatMap((role) => ROLES[role] ?? [])
    .map((role) => target(role.target, "title", role.title));
  part("map").className = nodes.length > ROOMY ? "dense" : "";
  fill("servers", element("div", "outside", clients, ...roles), element("div", hasZones ? "zones" : "roles", ...boxes));
  fill("faults", ...faults.map((fault) => faultRow(fault, snapshot.now, takesOrders)));
  if (part("picture").scrollHeight > part("picture").clientHeight) part("map").className = "dense";
  fill("links", ...faults.flatMap((fault) => linesOf(fault, takesOrders)));
}

/** Return our view of a server, and PD's where it differs. @param {Live.Node} node @param {number} now */
function statesOf(node, now) {
  const states = [element("span", node.ours === "running" ? "running" : "no", node.ours)];
  if (node.differs || (!node.ours && node.pd_view))
    states.push(element("span", node.pd_view === "Up" && !node.differs ? "running" : "maybe", `PD: ${node.pd_view}`));
  if (node.evicted) states.push(element("span", "maybe", "evicted"));
  if (node.seen !== null && now - node.seen > OLD_MEASURE_S)
    states.push(element("span", "old", `PD's view: ${lapse(now - node.seen)} old`));
  return states.flatMap((state) => [" ", state]);
}

/** @param {Live.Fault} fault @param {number} now @param {boolean} takesOrders */
function faultRow({ id, title, state, start, until }, now, takesOrders) {
  const open = takesOrders ? ", until healed" : "";
  const rest = until === null ? open : `, ${lapse(until - now)} left`;
  const when = element("span", "sub", state === "in force" ? `for ${lapse(now - start)}${rest}` : `${state}…`);
  const row = having(element("li", "", element("span", "", element("b", "", title), " ", when)), { "data-key": id });
  const heal = { "data-do": "heal", "data-id": id, "aria-label": `Heal: ${title}` };
  if (takesOrders) row.append(having(element("button", "", "Heal"), heal));
  return row;
}

/** Return a curve for each pair of tiles between which a fault acts. @param {Live.Fault} fault @param {boolean} takesOrders */
function linesOf(fault, takesOrders) {
  const pairs = [...Map.groupBy(fault.links, (link) => JSON.stringify(link.toSorted())).values()];
  if (pairs.length > MOST_LINES) return [];
  const origin = part("map").getBoundingClientRect();
  return pairs.flatMap((directions) => {
    const [from, to] = directions[0];
    const [a, b] = [from, to].map((name) =>
      part("servers")
        .querySelector(`[data-key="${CSS.escape(name)}"]`)
        ?.getBoundingClientRect(),
    );
    if (!a || !b) return [];
    const [[x1, y1], [x2, y2]] = [edgeOf(a, b), edgeOf(b, a)].map(([x, y]) => [x - origin.x, y - origin.y]);
    const bow = Math.abs(a.y - b.y) < 8 && Math.abs(x2 - x1) > 60 ? 34 : 0; // around the tiles between them
    const line = having(document.createElementNS("http://www.w3.org/2000/svg", "path"), {
      d: `M${x1} ${y1}Q${(x1 + x2) / 2} ${(y1 + y2) / 2 + bow} ${x2} ${y2}`,
      class: directions.length > 1 ? "both" : "one-way",
    });
    return [takesOrders ? having(line, { "data-do": "target", "data-on": from, "data-to": to }) : line];
  });
}

/** Return the point on a tile's edge at which its link to another begins. @param {DOMRect} box @param {DOMRect} other */
function edgeOf(box, other) {
  const x = clamp(other.x + other.width / 2, box.left + box.width * 0.3, box.right - box.width * 0.3);
  if (Math.abs(box.y - other.y) >= 8) return [x, other.y > box.y ? box.bottom : box.top];
  const areNeighbours = Math.abs(box.x - other.x) < box.width + 60;
  return areNeighbours ? [other.x > box.x ? box.right : box.left, box.y + box.height / 2] : [x, box.bottom];
}
