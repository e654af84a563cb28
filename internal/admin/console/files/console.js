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
		refused = (failure.error + ": " + failure.next).replaceAll("`", "");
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
	const request = { method: "DELETE", headers: json, signal: AbortSignal.timeout(5000) };
	const answer = await fetch("/api/v1/console/session", request).catch(() => null);
	if (answer?.ok) {
		sessionStorage.removeItem("session");
		return location.reload();
	}
	byId("failed").textContent = "The node has not confirmed the logout, so your session may still be open. " +
		"Try again later. A restart of the node also ends the session.";
	byId("failed").hidden = false;
});

// A node forgets its sessions when it stops, so only the tab knows that it had one.
if (byId("logout")) sessionStorage.setItem("session", "1");
if (byId("ended")) byId("ended").hidden = !sessionStorage.getItem("session");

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
	if (!old.matches(".copy, #lines")) morphChildren(old, fresh); // the script fills these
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

// showOld marks a part of the page that has had no update since a time.
function showOld(part, heard) {
	const offline = byId("offline");
	if (!offline.hidden) return;
	offline.textContent = "This node has not answered since " + new Date(heard).toISOString().slice(11, 19) +
		" UTC. The state below is out of date. Wait, or open the console of another node. " +
		"If this node restarts, you have to log in again.";
	offline.hidden = false;
	part.className = "old";
}

// checkSession shows the login if the session has ended.
async function checkSession() {
	const answer = await fetch("/api/v1/cluster").catch(() => null);
	if (answer?.status === 401) location.reload();
}

// refresh loads the page again and again, and updates one part of it.
async function refresh(part) {
	const every = 5000; // milliseconds
	for (let heard = Date.now(); ;) {
		await new Promise((done) => setTimeout(done, every));
		if (document.hidden) continue;
		try {
			const answer = await fetch(location.href, { signal: AbortSignal.timeout(every) });
			const page = new DOMParser().parseFromString(await answer.text(), "text/html");
			if (page.getElementById("login")) return location.reload();
			morph(part, page.getElementById(part.id));
			heard = Date.now();
			byId("offline").hidden = true;
		} catch {
			showOld(part, heard);
		}
	}
}

function live() {
	const part = byId("live"), offline = byId("offline");
	const silence = 5000; // milliseconds without a message after which the page is out of date
	let stream, opened, heard = Date.now();
	const open = () => {
		stream?.close();
		opened = Date.now();
		stream = new EventSource("/console/stream");
		stream.addEventListener("topology", (e) => {
			heard = Date.now();
			offline.hidden = true;
			const fresh = document.createElement("div");
			fresh.id = "live";
			fresh.innerHTML = e.data;
			morph(part, fresh);
			draw();
		});
		stream.addEventListener("error", () => {
			if (stream.readyState === EventSource.CLOSED) checkSession(); // the node has refused the stream
		});
	};
	// A node that hangs, or a network that drops packets, causes no error.
	setInterval(() => {
		if (document.hidden || Date.now() - heard < silence) return;
		showOld(part, heard);
		if (Date.now() - opened > 2 * silence) open();
	}, 1000);
	document.addEventListener("visibilitychange", () => { // a hidden page needs nothing
		if (document.hidden) stream.close(); else open();
	});
	addEventListener("resize", draw);
	document.addEventListener("toggle", draw, true);
	draw();
	open();
}

// A search reads the transactions around its matches last, but people expect them beside each match.
for (const box of document.querySelectorAll(".around")) byId(box.dataset.match)?.after(box);

// On a small screen, the form hides the results.
if (location.search && !location.hash && scrollY === 0 && byId("results")?.offsetTop > 0.8 * innerHeight) {
	byId("results").scrollIntoView();
}

if (byId("live")) live();
for (const part of document.querySelectorAll("#latency, #all-events")) refresh(part);
