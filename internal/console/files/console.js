// The console's script. The pages work without it, apart from the login and the live changes.
"use strict";

const json = { "Content-Type": "application/json" };

async function login(body) {
	const answer = await fetch("/api/v1/console/session", { method: "POST", headers: json, body: JSON.stringify(body) });
	if (answer.ok) {
		location.reload();
		return;
	}
	const failure = await answer.json();
	document.getElementById("refused").textContent = failure.error + ". " + failure.next;
}

// `kingbus console` puts a code behind the #. It must not stay in the history.
const code = location.hash.slice(1);
const form = document.getElementById("login");
if (form) {
	if (/^[A-Z0-9]{20,}$/.test(code)) {
		history.replaceState(null, "", location.pathname);
		login({ code });
	}
	form.addEventListener("submit", (e) => {
		e.preventDefault();
		login({ token: document.getElementById("token").value });
	});
}

document.getElementById("logout")?.addEventListener("click", async () => {
	await fetch("/api/v1/console/session", { method: "DELETE", headers: json });
	location.reload();
});

document.addEventListener("click", async (e) => {
	const text = e.target.dataset?.copy;
	if (text === undefined) return;
	e.preventDefault();
	await navigator.clipboard.writeText(text);
	e.target.textContent = "Copied";
	setTimeout(() => { e.target.textContent = "Copy"; }, 1500);
});

// morph makes the element old equal to fresh. It changes only what differs, so the focus, the selection and
// what the user has opened stay.
function morph(old, fresh) {
	if (old.nodeType !== fresh.nodeType || old.nodeName !== fresh.nodeName || old.id !== fresh.id) {
		old.replaceWith(fresh);
		return;
	}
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
	if (old.matches(".copy, .lines, #chart")) return; // the script has changed their contents
	const now = [...old.childNodes], next = [...fresh.childNodes];
	next.forEach((child, i) => { i < now.length ? morph(now[i], child) : old.append(child); });
	now.slice(next.length).forEach((child) => child.remove());
}

// draw connects each box with the one that it gets the binlog from.
function draw() {
	const svg = document.querySelector(".lines");
	if (!svg) return;
	const origin = svg.getBoundingClientRect();
	const paths = [];
	for (const box of document.querySelectorAll("[data-from]")) {
		const from = document.getElementById(box.dataset.from);
		if (!from) continue;
		const a = from.getBoundingClientRect(), b = box.getBoundingClientRect();
		const y1 = a.top + Math.min(a.height / 2, 24) - origin.top, y2 = b.top + Math.min(b.height / 2, 24) - origin.top;
		const same = Math.abs(a.left - b.left) < 5;
		const x1 = (same ? a.left : a.right) - origin.left, x2 = b.left - origin.left;
		const bend = same ? x1 - 30 : (x1 + x2) / 2;
		const p = document.createElementNS("http://www.w3.org/2000/svg", "path");
		p.setAttribute("d", `M${x1},${y1} C${bend},${y1} ${bend},${y2} ${x2},${y2}`);
		p.setAttribute("class", box.classList.contains("bad") || from.classList.contains("bad") ? "bad" : "");
		paths.push(p);
	}
	svg.replaceChildren(...paths);
}

// The graph shows the steps above each other, in milliseconds.
const steps = ["propose", "sync", "quorum", "acknowledge"];
const names = ["into the leader's log", "onto its disk", "onto a majority's disks", "acknowledged"];
const colours = ["#9aa3ad", "#3f7fd0", "#2f9e62", "#b07ad0"];
const columns = [[], [], [], [], [], [], []];
let plot;

function addCommits(seconds) {
	for (const s of seconds) {
		columns[0].push(s.at);
		let sum = 0;
		steps.forEach((step, i) => { columns[i + 1].push((sum += s.steps[step]) / 1000); });
		columns[6].push(s.send ? s.send / 1000 : null);
		columns[5].push(steps.reduce((t, step) => t + s.slowest.steps[step], 0) / 1000);
	}
	for (const c of columns) c.splice(0, c.length - 600);
	plot?.setData(columns);
}

async function chart() {
	const place = document.getElementById("chart");
	const answer = await fetch("/api/v1/commits");
	if (answer.ok) addCommits((await answer.json()).seconds);
	const colour = getComputedStyle(document.body).color;
	const axis = { stroke: colour, grid: { stroke: "#8884" }, ticks: { stroke: "#8884" } };
	plot = new uPlot({
		width: place.clientWidth, height: 260,
		series: [{ value: (_, v) => v == null ? "" : new Date(v * 1000).toISOString().slice(11, 19) }, ...names.map((label, i) => ({ label, stroke: colours[i], width: 2 })),
			{ label: "slowest", stroke: "#d06a2f", paths: () => null, points: { show: true, size: 5 } },
			{ label: "from the commit to a replica", stroke: "#c09a10", dash: [4, 4] }],
		axes: [{ ...axis, values: (_, all) => all.map((v) => new Date(v * 1000).toISOString().slice(11, 19)) },
			{ ...axis, size: 70, values: (_, all) => all.map((v) => v + " ms") }],
	}, columns, place);
	addEventListener("resize", () => plot.setSize({ width: place.clientWidth, height: 260 }));
}

function live() {
	const part = document.getElementById("live"), offline = document.getElementById("offline");
	let stream;
	const open = () => {
		stream = new EventSource("/console/stream");
		stream.addEventListener("topology", (e) => {
			offline.hidden = true;
			const fresh = document.createElement("div");
			fresh.id = "live";
			fresh.innerHTML = e.data;
			morph(part, fresh);
			draw();
		});
		stream.addEventListener("commits", (e) => addCommits(JSON.parse(e.data).seconds));
		stream.addEventListener("error", () => {
			if (stream.readyState === EventSource.CLOSED) {
				location.reload(); // the session has ended
				return;
			}
			if (!offline.hidden) return;
			offline.textContent = "This node has not answered since " + new Date().toLocaleTimeString() +
				". What you see is from before that. The page goes on by itself.";
			offline.hidden = false;
		});
	};
	open();
	document.addEventListener("visibilitychange", () => { // a hidden page needs nothing
		stream.close();
		if (!document.hidden) open();
	});
	addEventListener("resize", draw);
	document.addEventListener("toggle", draw, true);
	draw();
	chart();
}

if (document.getElementById("live")) live();
