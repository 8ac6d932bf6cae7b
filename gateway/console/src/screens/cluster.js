// The health of the cluster, its traffic and disks, and its groups by nodes. It changes nothing.

import { hasStatus } from "../api/server.js"
import { prose } from "../conversation/content.js"
import { count, number, size } from "../lib/format.js"
import { detach, pollFigures } from "../lib/tasks.js"
import { TrafficMeter } from "../lib/traffic.js"
import { div, h, render, span } from "../ui/dom.js"
import { badge, button, emptyState, failure, icon, largeFigure, loading, messageOf, note, openDialog, table, userText } from "../ui/parts.js"

/**
 * @typedef {{ node: number, role: string, lag: number | null }} Replica
 * @typedef {{ free_bytes: number, log_bytes: number, full: boolean }} Disk
 * @typedef {object} Health
 * @property {"healthy" | "degraded" | "unavailable"} status
 * @property {string} summary
 * @property {{ message: string, runbook: string }[]} problems
 * @property {string} [erasures]
 * @property {{ id: number, address: string, zone?: string, up: boolean, state: string, version?: string, disk?: Disk }[]} nodes
 * @property {import("../lib/traffic.js").Counters} traffic
 * @property {{ id: number, leader: number | null, replicas: Replica[] }[]} groups
 */

const REFRESH_MS = 3000
const TONES = { healthy: "good", degraded: "warn", unavailable: "bad" }

/** @param {import("../ui/links.js").Context} context @returns {import("../ui/links.js").Screen} */
export function clusterScreen({ server, signal }) {
  const request = { path: "v1/cluster" }
  const content = div("stack", loading())
  const forbidden = () =>
    emptyState("This token cannot see the cluster", note("It needs the permission ", h("code", {}, "manage"), " on all buckets."))
  /** @param {string} entry */
  const showRunbook = (entry) => {
    const { show, signal: closed } = openDialog("Runbook", signal)
    const read = async () => {
      const sections = (await server.send({ path: "console/runbook.md" }, closed)).text.split(/^(?=## )/m)
      const text = sections.find((section) => section.toLowerCase().startsWith(`## ${entry}\n`)) ?? sections.join("")
      // Lines are wrapped, except the rows of tables, and links lead to other pages of the manual.
      show(prose(text.replace(/\[([^\]]+)\]\(([^)]+)\)/g, "$1 (`$2`)").replace(/(?<!^#.*)\n *(?=[^-|\n ])/gm, " ")))
    }
    detach(read(), (error) => show(failure(error)))
  }

  const meter = new TrafficMeter()
  const refresh = async () => {
    /** @type {Health} */
    const health = await server.json(request, signal)
    const traffic = trafficFigures(meter.add(health.traffic, performance.now()))
    render(content, view(health, traffic, showRunbook))
  }
  pollFigures(REFRESH_MS, signal, refresh, (error) => render(content, hasStatus(error, 403, 404) ? forbidden() : failure(error)))
  return { element: div("page", h("h1", {}, "Cluster"), content), title: "Cluster", requests: () => [request] }
}

/** @param {Health} health @param {HTMLElement} traffic @param {(entry: string) => void} showRunbook */
function view({ status, summary, problems, erasures, nodes, groups }, traffic, showRunbook) {
  const causes = problems.map(({ message, runbook }) => {
    const entry = button("What to do", () => showRunbook(runbook), { class: "button small" })
    return h("li", {}, !summary.includes(message) && `${messageOf(message)} `, entry)
  })
  const diskColumns = nodes.some(({ disk }) => disk) ? ["Free disk space", "Log"] : []
  const nodeRows = nodes.map(({ id, address, zone, up, state, version, disk }) => [
    span("name", `Node ${id}`),
    !up ? badge("bad", "down") : state === "active" ? badge("good", "up") : badge("warn", state),
    userText(address),
    zone ? userText(zone) : span("muted", "none"),
    version ?? "",
    span("figure", `${groups.filter(({ leader }) => leader === id).length} of ${groups.length}`),
    ...(diskColumns.length > 0 ? diskCells(disk) : []),
  ])
  const groupRows = groups.map(({ id, leader, replicas }) => [
    span("line", span("name", `Group ${id}`), id === 0 && span("muted", "meta"), leader === null && badge("bad", "no leader")),
    ...nodes.map((node) =>
      cell(
        replicas.find((replica) => replica.node === node.id),
        node.up,
      ),
    ),
  ])
  return [
    h(
      "div",
      { class: `callout large ${TONES[status]}`, role: "status" },
      span("if-current", icon(status === "healthy" ? "check" : "alert")),
      div("grow if-current", h("strong", {}, summary), causes.length > 0 && h("ul", {}, causes)),
      h("strong", { class: "if-old" }, "The health is unknown. The tables show the last report."),
    ),
    erasures && div("callout", icon("clock"), messageOf(erasures)),
    traffic,
    table("Nodes", ["Node", "State", "Address", "Zone", "Version", "Leads", ...diskColumns], nodeRows),
    table("Groups by nodes", ["Group", ...nodes.map(({ id, zone }) => `Node ${id}${zone ? ` · ${zone}` : ""}`)], groupRows),
  ]
}

/** @param {import("../lib/traffic.js").Rates | undefined} rates Unknown until a gateway has answered twice. */
function trafficFigures(rates) {
  const source = rates ? `Through the ${rates.gateways === 1 ? "gateway" : count(rates.gateways, "gateway")} that this page reaches` : "Measuring…"

  return h(
    "section",
    { class: "card traffic", "aria-label": "Traffic" },
    largeFigure("Appends", rates && `${number(Number(rates.appends.toFixed(rates.appends < 10 ? 1 : 0)))}/s`),
    largeFigure("Written", rates && `${size(rates.appended_bytes)}/s`),
    largeFigure("Read", rates && `${size(rates.delivered_bytes)}/s`),
    note(source),
  )
}

/** A node that is down, or keeps its streams in memory, reports no disk. @param {Disk | undefined} disk */
function diskCells(disk) {
  if (!disk) return ["", ""]

  const free = span("line", span("figure", size(disk.free_bytes)), disk.full && badge("bad", "full"))
  return [free, span("figure", size(disk.log_bytes))]
}

/** @param {Replica | undefined} replica @param {boolean} isUp */
function cell(replica, isUp) {
  if (!replica) return ""
  if (!isUp) return badge("bad", "down")
  if (replica.role === "leader") return badge("good", "leader")
  return span(
    "line",
    badge("plain", replica.role),
    replica.lag !== 0 && span("muted", replica.lag === null ? "lag unknown" : `lag ${number(replica.lag)}`),
  )
}
