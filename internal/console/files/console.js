// The console's script. The pages work without it, apart from the login and the live changes.
"use strict";

const json = { "Content-Type": "application/json" };
const byId = (id) => document.getElementById(id);

async function login(body) {
	let refused;
	try {
		const answer = await fetch("/api/v1/console/session", { method: "POST", headers: json, body: JSON.stringify(body) });
		if (answer.ok) {
			location.reload();
			return;
		}
		const failure = await answer.json();
		refused = failure.error + ": " + failure.next;
	} catch {
		refused = "The node does not answer.";
	}
	if (byId("refused")) byId("refused").textContent = refused;
}

// `kingbus console` puts a code behind the #. It must not stay in the history. If the page is open
// already, the browser does not load it again for such an address.
function useCode() {
	const code = location.hash.slice(1);
	if (!/^[A-Z0-9]{20,}$/.test(code)) return;
	history.replaceState(null, "", location.pathname + location.search);
	login({ code });
}
useCode();
addEventListener("hashchange", useCode);

byId("login")?.addEventListener("submit", (e) => {
	e.preventDefault();
	login({ token: byId("token").value });
});

byId("logout")?.addEventListener("click", async () => {
	await fetch("/api/v1/console/session", { method: "DELETE", headers: json });
	location.reload();
});

document.addEventListener("click", async (e) => {
	if (!e.target.matches(".copy")) return;
	const command = e.target.previousElementSibling;
	try {
		await navigator.clipboard.writeText(command.textContent);
		byId("said").textContent = "Copied: " + command.textContent;
		e.target.textContent = "Copied";
		setTimeout(() => { e.target.textContent = "Copy"; }, 1500);
	} catch { // the browser does not allow it
		getSelection().selectAllChildren(command);
	}
});

// morph makes the node old equal to fresh. It changes only what differs, so the focus, the selection
// and what the user has opened stay. Children with the same id are the same, wherever they stand.
function morph(old, fresh) {
	if (old.nodeType !== Node.ELEMENT_NODE) {
		if (old.data !== fresh.data) old.data = fresh.data;
		return;
	}
	for (const a of fresh.attributes) {
		if (old.getAttribute(a.name) !== a.value) old.setAttribute(a.name, a.value);
	}
	for (const a of [...old.attributes]) {
		if (a.name !== "open" && !fresh.hasAttribute(a.name)) old.removeAttribute(a.name);
	}
	if (!old.matches(".copy, #lines, #chart")) morphChildren(old, fresh); // the script fills these
}

function morphChildren(old, fresh) {
	const wanted = new Set([...fresh.children].map((c) => c.id)), kept = new Map();
	for (const c of [...old.children].filter((c) => c.id)) {
		if (wanted.has(c.id)) kept.set(c.id, c); else c.remove();
	}
	let at = old.firstChild;
	const drop = () => { const gone = at; at = at.nextSibling; gone.remove(); };
	for (const child of [...fresh.childNodes]) {
		const same = child.id ? kept.get(child.id) : at && !at.id && at.nodeName === child.nodeName && at;
		kept.delete(child.id);
		while (same && child.id && !at.id) drop();
		if (same === at && at) at = at.nextSibling; else old.insertBefore(same || child, at);
		if (same) morph(same, child);
	}
	while (at) drop();
}

// draw connects each box with the one that it gets the binlog from.
function draw() {
	const svg = byId("lines"), origin = svg.getBoundingClientRect(), down = 25;
	const paths = [];
	for (const box of document.querySelectorAll("[data-from]")) {
		const from = byId(box.dataset.from);
		if (!from) continue;
		const a = from.getBoundingClientRect(), b = box.getBoundingClientRect();
		const x = a.right - origin.left, y = a.top + down - origin.top;
		const toX = b.left - origin.left, toY = b.top + down - origin.top;
		const p = document.createElementNS("http://www.w3.org/2000/svg", "path");
		p.setAttribute("d", box.matches(".child") ?
			`M${a.left + 14 - origin.left},${a.bottom - origin.top} V${toY} H${toX}` :
			`M${x},${y} C${x + 20},${y} ${x + 15},${toY} ${x + 35},${toY} H${toX}`);
		const level = box.matches(".bad") || from.matches(".bad") ? "bad" : box.matches(".warn") ? "warn" : "good";
		p.setAttribute("class", level);
		if (level === "good") paths.push(p); else paths.unshift(p); // lines to children overlap
	}
	svg.replaceChildren(...paths);
}

// The graph shows when a commit has passed each step, in milliseconds.
const steps = ["propose", "sync", "quorum", "acknowledge"];
const names = ["in the leader's log", "on its disk", "on a quorum", "acknowledged"];
const colours = ["#8b949e", "#3f7fd0", "#2f9e62", "#b07ad0"];
const seconds = new Map(); // by their time
const now = () => Number(byId("chart").dataset.now); // by the node's clock
let plot;

function addCommits(more) {
	for (const s of more) seconds.set(s.at, s);
	const times = [...seconds.keys()].sort((a, b) => a - b), rows = [];
	for (const at of times) {
		if (at < now() - 600) {
			seconds.delete(at);
			continue;
		}
		if (at - rows.at(-1)?.[0] > 1) rows.push([at - 1]); // no line crosses a time without commits
		const s = seconds.get(at), until = [];
		for (const step of steps) until.push((until.at(-1) ?? 0) + s.steps[step] / 1000);
		const slowest = steps.reduce((sum, step) => sum + s.slowest.steps[step] / 1000, 0);
		rows.push([at, ...until, s.send ? until[2] + s.send / 1000 : null, slowest]);
	}
	// The scale is logarithmic, so it has no 0.
	plot.setData(plot.series.map((_, i) => rows.map((row) => row[i] || null)));
}

function chart() {
	const place = byId("chart"), size = () => ({ width: place.clientWidth, height: 220 });
	const clock = (v) => new Date(v * 1000).toISOString().slice(11, 19);
	const value = (_, v) => v == null ? "" : v.toFixed(1) + " ms";
	const points = (stroke, size) => ({ show: true, size, fill: stroke });
	const line = (label, stroke, dash) => ({ label, stroke, dash, value, width: 2, points: points(stroke, 3) });
	const axis = { stroke: () => getComputedStyle(document.body).color, grid: { stroke: "#8883", width: 1 }, ticks: { show: false } };
	const decades = (_, all) => all.map((v) => Number.isInteger(Math.log10(v)) ? v : null);
	plot = new uPlot({
		...size(),
		padding: [10, 30, 0, 0],
		scales: { x: { range: (_, from) => [Math.min(from ?? Infinity, now() - 30), now()] }, y: { distr: 3 } },
		series: [
			{ label: " ", value: (_, v) => v == null ? "" : clock(v) },
			...names.map((label, i) => line(label, colours[i])),
			line("sent to the leader's replicas", "#c09a10", [4, 4]),
			{ label: "slowest commit", stroke: "#d06a2f", value, paths: () => null, points: points("#d06a2f", 5) },
		],
		axes: [
			{ ...axis, size: 30, space: 90, values: (_, all) => all.map(clock) },
			{ ...axis, size: 70, grid: { ...axis.grid, filter: decades }, values: (_, all) => all.map((v) => v == null ? "" : v + " ms") },
		],
	}, [[], [], [], [], [], [], []], place);
	addEventListener("resize", () => plot.setSize(size()));
	matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => plot.redraw(true, true));
}

// loadCommits gets the commits that the page has missed. It shows the login if the session has ended.
async function loadCommits() {
	const answer = await fetch("/api/v1/commits").catch(() => null);
	if (answer?.status === 401) location.reload();
	if (answer?.ok) addCommits((await answer.json()).seconds);
}

function live() {
	const part = byId("live"), offline = byId("offline");
	const silence = 5000; // milliseconds without a message after which the page is out of date
	let stream, opened, heard = Date.now();
	const showOld = () => {
		if (!offline.hidden) return;
		offline.textContent = "This node has not answered since " + new Date(heard).toISOString().slice(11, 19) +
			" UTC. The state below is out of date. Wait, or open the console of another node.";
		offline.hidden = false;
		part.className = "old";
	};
	const open = () => {
		stream?.close();
		opened = Date.now();
		stream = new EventSource("/console/stream");
		stream.addEventListener("open", loadCommits);
		stream.addEventListener("topology", (e) => {
			heard = Date.now();
			offline.hidden = true;
			const fresh = document.createElement("div");
			fresh.id = "live";
			fresh.innerHTML = e.data;
			morph(part, fresh);
			draw();
			addCommits([]);
		});
		stream.addEventListener("commits", (e) => addCommits(JSON.parse(e.data).seconds));
		stream.addEventListener("error", () => {
			if (stream.readyState === EventSource.CLOSED) loadCommits(); // the node has refused the stream
		});
	};
	// A node that hangs, or a network that drops packets, causes no error.
	setInterval(() => {
		if (document.hidden || Date.now() - heard < silence) return;
		showOld();
		if (Date.now() - opened > 2 * silence) open();
	}, 1000);
	document.addEventListener("visibilitychange", () => { // a hidden page needs nothing
		if (document.hidden) stream.close(); else open();
	});
	addEventListener("resize", draw);
	document.addEventListener("toggle", draw, true);
	draw();
	chart();
	open();
}

if (byId("live")) live();
