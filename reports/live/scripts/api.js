// Requests to the command that serves the page. The token stays in the address, so it survives a reload.

const POLL_TIMEOUT_MS = 5000;

export class WrongToken extends Error {}

/** @param {string} path @param {RequestInit} request */
async function send(path, request) {
  const headers = { Authorization: `Bearer ${location.hash.slice(1)}`, "Content-Type": "application/json" };
  const response = await fetch(`api/${path}`, { ...request, headers, cache: "no-store" });
  if (response.status === 401) throw new WrongToken();
  return response;
}

/** Return the view or the menu. @param {string} path */
export async function load(path) {
  const response = await send(path, { signal: AbortSignal.timeout(POLL_TIMEOUT_MS) });
  if (!response.ok) throw new Error(`${path}: status ${response.status}`);
  return response.json();
}

/**
 * Give an order, and wait for as long as it takes. The lab carries out each `key` once.
 * @param {Live.Order} order @param {string} key @returns {Promise<Live.Answer>}
 */
export async function give(order, key) {
  try {
    const answer = await (await send("order", { method: "POST", body: JSON.stringify({ ...order, key }) })).json();
    if (answer.outcome) return answer;
  } catch {
    // The order may have arrived, so the user gets the same advice for every error.
  }
  return { outcome: "lost", text: "No answer came from the lab, which may have carried the order out." };
}
