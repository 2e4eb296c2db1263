"""The web UI in headless Chromium, against a real cluster with TLS and tokens: make page."""

import os
import shutil
import subprocess
import unittest
import uuid
from tempfile import NamedTemporaryFile
from typing import Any

from selenium.common.exceptions import StaleElementReferenceException
from selenium.webdriver import ActionChains, Chrome, ChromeOptions, Keys
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.support.ui import Select, WebDriverWait

from carillon import Client

URL = os.environ["CARILLON_URL"].split(",")[0]
MARKUP = '<img src=x alt="?#&">'


class Browser:
    def __init__(self) -> None:
        options = ChromeOptions()
        options.accept_insecure_certs = True
        for argument in "--headless", "--no-sandbox", "--disable-dev-shm-usage", "--hide-scrollbars":
            options.add_argument(argument)
        self.driver = Chrome(service=Service(shutil.which("chromedriver") or "chromedriver"), options=options)
        self.wait = WebDriverWait(self.driver, 30, 0.05, [StaleElementReferenceException])
        self.namespace = "default"
        self.look(1280, 900, "light")
        self.driver.get(URL)
        self.fill(token=os.environ["CARILLON_TOKEN"] + Keys.ENTER)
        self.sees("3 of 3 nodes alive")

    def look(self, width: int, height: int, colours: str) -> None:
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        media = {"features": [{"name": "prefers-color-scheme", "value": colours}]}
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)
        self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", media)

    def find(self, selector: str) -> Any:
        return self.wait.until(lambda d: d.find_element("css selector", selector), selector)

    def texts(self, selector: str) -> list[str]:
        return [e.text for e in self.driver.find_elements("css selector", selector)]

    def open(self, view: str) -> None:
        """Shows a view of the namespace. It keeps the page loaded, because loading takes longer than most tests."""
        name, _, query = view.partition("?")
        if not self.driver.current_url.startswith(URL):
            self.driver.get(URL)
        self.driver.execute_script("""
            document.querySelectorAll(".warnings > *, .notices > *").forEach((message) => message.remove());
            history.pushState(null, "", arguments[0]);
            dispatchEvent(new Event("hashchange"));""", f"#{name}?namespace={self.namespace}&{query}")
        self.find("main:has(h1):not(:has([aria-busy]))")

    def lists(self, ids: list[str]) -> None:
        script = "return [...document.querySelectorAll('tbody tr')].map((row) => row.querySelector('.name').textContent)"
        self.wait.until(lambda d: d.execute_script(script) == ids, f"the list {ids}")

    def sees(self, text: str, selector: str = "body") -> None:
        self.wait.until(lambda _: text in " ".join(self.texts(selector)), f"{text!r} in {selector}")

    def fill(self, **values: str) -> None:
        for name, value in values.items():
            self.find(f"[name={name}]").send_keys(Keys.CONTROL, "a", Keys.NULL, value)

    def press(self, text: str, tag: str = "*[self::button or self::a]") -> None:
        self.wait.until(lambda d: d.find_element("xpath", f"//{tag}[.='{text}']"), text).click()


class PageTest(unittest.TestCase):
    b: Browser

    @classmethod
    def setUpClass(cls) -> None:
        cls.b = Browser()
        cls.addClassCleanup(cls.b.driver.quit)

    def setUp(self) -> None:
        self.c = Client(namespace=uuid.uuid4().hex)
        self.addCleanup(self.c.close)
        self.b.look(1280, 900, "light")
        self.b.namespace = self.c.namespace

    def tearDown(self) -> None:
        self.assertEqual([line for line in self.b.driver.get_log("browser") if line["source"] != "network"], [])

    def receive(self, most: int = 1) -> list[dict[str, Any]]:
        return self.c.call("deliveries/receive", queue="mail", wait=5, max=most)["deliveries"]

    def nack(self, error: str, **how: object) -> None:
        self.c.call("deliveries/nack", nacks=[{"token": d["token"], "error": error, **how} for d in self.receive()])

    def bury(self, id: str, error: str = MARKUP, payload: str = MARKUP) -> None:
        self.c.schedule(id, after=0, queue="mail", payload=payload)
        self.nack(error, dead=True)

    def schedule_all(self, timers: list[dict[str, Any]]) -> None:
        self.c.call("timers/scheduleBatch", items=[{"timer": {"queue": "mail", **timer}} for timer in timers])

    def test_the_first_timer_fires_by_keyboard(self) -> None:
        self.b.open("overview")
        ActionChains(self.b.driver).send_keys("n").perform()
        self.b.sees(" in ", ".story")
        ActionChains(self.b.driver).send_keys(Keys.TAB, MARKUP, Keys.TAB, Keys.TAB, "1s", Keys.ENTER).perform()
        self.b.sees("Receive in the browser")
        self.b.find(".card:has([role=log]) button").send_keys(Keys.ENTER)
        self.b.find("dialog button.danger").send_keys(Keys.ENTER)
        self.b.sees(MARKUP, "[role=log]")
        self.b.sees("acked", ".story")

    def test_nothing_is_acked_without_a_confirmation(self) -> None:
        """One click on the main button of a timer's page acked all that waited in its queue."""
        for id, after in {"a": "0s", "b": "0s", "later": "1h"}.items():
            self.c.schedule(id, after=after, queue="q")
        self.b.open("queue?name=q")
        self.b.sees("Ready\n2")
        self.b.open("timer?id=later")
        self.b.sees("Receive here")
        self.assertEqual(self.b.texts("button.primary"), [])
        self.b.press("Receive here")
        self.b.sees("2 due now, of 3 in all", "dialog")
        self.b.press("Back")
        self.b.open("api")
        self.b.find("#deliveriesReceive summary").click()
        self.b.find("#deliveriesReceive button").click()
        self.b.sees("/v1/deliveries/receive changes real data", "dialog")
        self.b.press("Back")
        self.assertEqual([t.id for t in self.c.list(states=["pending"])], ["a", "b", "later"])

    def test_a_view_that_was_left_takes_nothing(self) -> None:
        self.c.schedule("tea", after="1h", queue="q")
        self.b.open("timer?id=tea")
        self.b.press("Receive here")
        self.b.press("Receive and ack")
        self.b.sees("Stop receiving")
        self.b.press("q")
        self.b.sees("A queue in")
        self.c.call("timers/fireNow", namespace=self.c.namespace, id="tea")
        self.b.sees("overdue by")

    def test_a_touch_moves_a_timer_up_to_its_bound(self) -> None:
        self.c.touch("idle", after="1m", max_wait="1h", queue="demo")
        [before] = self.c.list()
        self.b.open("schedule")
        Select(self.b.find("[name=ifExists]")).select_by_value("touch")
        self.b.fill(id="idle", when="2h" + Keys.ENTER)
        self.b.sees("At the latest", "dl")
        due, bound = self.b.texts("dl time")
        self.assertEqual(due, bound)
        self.assertEqual([t.raw["nextDue"] for t in self.c.list()], [before.raw["bound"]])

    def test_due_times_are_shown_first(self) -> None:
        self.b.open("schedule")
        Select(self.b.find("[name=kind]")).select_by_value("cron")
        self.b.fill(when="61 9 * * *", zone="Asia/Tokyo")
        self.b.sees("61", ".problem")
        self.b.fill(when="0 9 1-7 * 1")
        self.b.sees("both day fields are set", ".warn")
        self.b.fill(when="15 9 * * *")
        self.b.sees("09:15:00 JST", ".story")
        self.assertEqual(self.b.texts("main .warn"), [])
        self.assertEqual([*self.c.list()], [])
        for action, state in [("Schedule", "pending"), ("Pause", "paused"), ("Cancel", ""), ("Cancel it", "cancelled")]:
            self.b.press(action)
            self.b.sees(state, "dl")

    def test_timers_are_found_and_counted(self) -> None:
        for id, after in {"a": "0s", "b": "30m", "c": "5d"}.items():
            self.c.schedule(id, after=after, queue="q" + id, labels={"is": id})
        for name, value, want in [("prefix", "a", "a"), ("labels", "is=b", "b"), ("queue", "qc", "c"), ("from", "1d", "c")]:
            self.b.open("timers")
            self.b.fill(**{name: value + Keys.ENTER})
            self.b.lists([want])
        for by, row in {"second": "qb 0 0 0 1", "minute": "qb 0 1 1 0", "hour": "qc 0 0 0 1", "day": "qc 0 1 1 0"}.items():
            self.b.open("due?by=" + by)
            self.b.sees(row)
        self.b.open("queues")
        self.b.sees("qa no worker 1 1 0 0")

    def test_dead_letters(self) -> None:
        for id, actions in {"back": ["Redrive"], "out": ["Purge all"]}.items():
            self.bury(id)
            self.b.open("dead")
            self.assertEqual(self.b.texts(".error"), [MARKUP] * 2)  # as a group, and as a letter
            for action in actions:
                self.b.press(action)
                if action == "Purge all":
                    self.b.sees("(1 now)", "dialog")
                    self.b.press("Purge")
            self.b.sees("No dead letters")
            self.assertEqual([t.id for t in self.c.list()], [id] if id == "back" else [])
            self.c.cancel("back")

    def test_dead_letters_are_grouped_searched_and_selected(self) -> None:
        for number in 1, 2, 3:
            self.bury(f"invoice/{number}", error=f"order {number} not found\n" + "at a line of the trace " * 40)
        self.bury("mail/1", error="timeout")
        self.b.open("dead")
        self.b.lists(["mail/1", "invoice/3", "invoice/2", "invoice/1"])
        self.b.sees("4", "nav .badge")
        self.assertLess(self.b.find("tr:last-child .name").size["height"], 30, "a long error has wrapped the ID")
        self.b.press("order * not found", "code")
        self.b.sees("3 dead letters", ".total")
        self.b.find("td input").click()
        self.b.press("Redrive selected")
        self.b.lists(["invoice/2", "invoice/1"])
        self.b.sees("Select this page")  # the mark has not passed to the letter that took the row
        self.b.press("Select this page", "span")
        self.b.press("Purge selected")
        self.b.sees("2 dead letters", "dialog")
        self.b.press("Back")
        self.b.fill(search="TIMEOUT" + Keys.ENTER)
        self.b.lists(["mail/1"])
        self.b.press("Purge all")
        self.b.press("Purge")
        self.b.sees("No dead letters match")
        self.assertEqual(sorted(letter.id for letter in self.c.dead_letters()), ["invoice/1", "invoice/2"])

    def test_a_dead_timer_has_its_payload_and_is_redriven(self) -> None:
        self.bury("invoice/3", payload='{"id":12345678901234567890,"to":["a, {b}"],"cc":[]}')
        self.bury("invoice/35", error="the older one")
        self.bury("invoice/35")
        self.b.open("dead?search=invoice/35")
        self.b.find("tbody tr:last-child a").click()
        self.b.sees("the older one", "pre.error")
        self.b.open("timer?id=invoice/3")
        want = '{\n  "id": 12345678901234567890,\n  "to": [\n    "a, {b}"\n  ],\n  "cc": []\n}'
        self.assertEqual((self.b.texts(".payload"), self.b.texts(".error")), ([want], [MARKUP]))
        self.b.press("Redrive")
        self.b.sees("pending", "dl")
        self.assertEqual([t.id for t in self.c.list()], ["invoice/3"])

    def test_a_failing_schedule_shows_everywhere_and_one_click_tells_why(self) -> None:
        """A schedule that failed every time was "pending"."""
        self.schedule_all([{"id": MARKUP, "delay": 0, "repeat": {"every": "1d"}, "keepRuns": 5, "notify": "ops"}])
        self.c.call("deliveries/ack", tokens=[self.receive()[0]["token"]], notes=["<b>17 rows</b>"])
        self.c.fire(MARKUP)
        self.nack(MARKUP, delay="1h")
        for view, text in {"timers": "1 failure in a row", "queues": "mail 1 0 0 1 – 1", "schedules": "failed"}.items():
            self.b.open(view)
            self.b.sees(text, "tbody")
        self.assertEqual(self.b.texts(".badges .badge"), ["failing", "retrying"])
        self.assertEqual(self.b.find(".strip").get_attribute("aria-label"), "Recent runs: succeeded, retrying")
        self.b.open("overview")
        self.b.sees("Failing\n1", ".figure.bad")
        self.b.find(".entries a").click()
        self.b.sees(MARKUP, ".health pre")
        self.assertEqual(self.b.texts(".note"), [MARKUP, "<b>17 rows</b>"])
        self.b.sees("failing", ".entries")  # its notice
        self.b.namespace = "default"
        self.b.open("overview")
        self.b.sees(f"{self.c.namespace}: 1 failing", ".health.warn")

    def test_missed_timers_are_listed_with_failing_ones(self) -> None:
        self.schedule_all([
            {"id": "a", "delay": 0},
            {"id": "b", "delay": 0, "queue": "idle", "succeedWithin": "1ms"},
            {"id": "c", "delay": "1h", "queue": None, "webhook": "https://shop.example/hook?token=secret"},
        ])
        self.nack("no water", delay="1h")
        self.b.wait.until(lambda _: self.c.count(missed=True))
        self.b.open("overview")
        self.b.press("Show all 2")
        self.b.lists(["b", "a"])
        self.b.sees("no worker", "td .error")
        self.b.press("Unfinished")
        self.b.sees("shop.example/hook", "tbody")
        self.assertNotIn("secret", self.b.driver.page_source)

    def test_a_schedule_is_created_with_its_settings_and_changed(self) -> None:
        self.b.open("schedule")
        Select(self.b.find("[name=kind]")).select_by_value("period")
        self.b.fill(id="s", zone="UTC", start="2050-01-31 09:00", maxAttempts="3", priority="7", succeedWithin="90m")
        self.b.press("Schedule")
        for text in "at most 3 attempts", "Priority\n7", "Succeed within\n1h30m":
            self.b.sees(text, "dl")
        self.b.sees("2050-02-28", ".story")
        self.b.press("Runs and notices")
        self.b.fill(keepRuns="30", notify="ops" + Keys.ENTER)
        self.b.sees("Runs kept\n30\nSucceed within\n1h30m\nNotify\nops", "dl")
        self.b.press("Reschedule")
        self.b.fill(when="soon" + Keys.ENTER)
        self.b.sees("soon", "dialog .problem")
        self.b.fill(when="3d" + Keys.ENTER)
        self.b.sees("in 3 d", "dl")
        self.b.sees("at most 3 attempts", "dl")

    def test_thousands_of_timers_are_sorted_paged_and_searched(self) -> None:
        ids = [f"{{order-{i}}}/expire" for i in range(2000)]
        for first in 0, 1000:
            self.schedule_all([{"id": ids[i], "due": 4e9 - i} for i in range(first, first + 1000)])
        self.c.schedule("nightly", cron="0 2 * * *", start="2098-01-01T00:00Z", queue="q")
        self.b.open("timers")
        for action, total, first in ("Next page", "51 to 100", 1949), ("Previous page", "1 to 50", 1999):
            self.b.press(action)
            self.b.lists(ids[first:first - 50:-1])
            self.b.sees(f"{total} of 2,001 timers", ".total")
        self.b.fill(search="der-42}" + Keys.ENTER)
        self.b.lists(["{order-42}/expire"])
        self.b.open("schedules")
        self.b.lists(["nightly"])

    def test_a_link_keeps_its_namespace(self) -> None:
        """A link opened the timer of that ID in whichever namespace the reader had chosen."""
        with Client(namespace=uuid.uuid4().hex) as other:
            other.schedule("tea", after="1h", queue="theirs")
        self.c.schedule("tea", after="1h", queue="ours")
        self.b.open("timers")
        link = self.b.find("td a").get_attribute("href")
        self.b.fill(namespace=other.namespace + Keys.ENTER)
        self.b.sees("theirs", "td")
        self.assertIn(other.namespace, self.b.driver.current_url)
        self.b.driver.get("about:blank")
        self.b.driver.get(link)
        self.b.sees("ours", "dl")

    def test_a_namespace_gets_defaults_and_lists_finished_timers(self) -> None:
        self.b.open("finished")
        self.b.press("Set a retention")
        self.b.fill(retention="7d", notify="ops", maxAttempts="1" + Keys.ENTER)
        self.b.sees("Saved")
        self.c.schedule("failed", after=0, queue="mail", keep_runs=1)
        self.nack(MARKUP)
        self.c.schedule("dropped", after="1h", queue="mail")
        self.c.cancel("dropped")
        self.b.open("finished?queue=mail&from=-1h")
        self.b.lists(["dropped", "failed"])
        Select(self.b.find("[name=outcome]")).select_by_value("dead")
        self.b.press("Find")
        self.b.lists(["failed"])
        self.b.press("failed")
        self.b.sees(MARKUP, ".note")  # its run
        self.b.sees("dead", ".notice")
        self.b.open("namespace")
        self.assertEqual(self.b.find("[name=retention]").get_property("value"), "7d")
        self.b.fill(notify=Keys.DELETE + Keys.ENTER)
        self.b.sees("Saved")
        [stored] = [n for n in self.c.call("admin/listNamespaces")["namespaces"] if n["name"] == self.c.namespace]
        self.assertEqual(stored["settings"], {"maxAttempts": "1", "retention": "604800s"})

    def test_workers_are_listed_and_graphs_open_filled(self) -> None:
        with self.c.worker("mail", lambda _: None):
            self.b.open("workers")
            self.b.sees(f"/{os.getpid()}", "td")
        self.b.wait.until(lambda _: self.c.call("cluster/history")["steps"][-2].get("nodes"))
        self.b.open("overview")
        self.assertIn("L", self.b.find(".line.s0").get_attribute("d"))

    def test_a_queue_is_limited_and_paused(self) -> None:
        self.b.open("queue?name=mail")
        self.b.fill(concurrency="4", rate="100/m", perKeyRate="5/s" + Keys.ENTER)
        self.b.sees("Saved")
        self.b.press("Pause")
        self.b.sees("paused", ".badge")
        [queue] = self.c.call("queues/list", namespace=self.c.namespace)["queues"]
        self.assertEqual(queue["settings"], {"concurrency": 4, "rate": "100/m", "perKeyRate": "5/s"})
        self.assertTrue(queue["paused"])
        self.b.press("Resume")
        self.b.sees("delivering", ".badge")

    def test_queues_beyond_the_first_page_are_listed(self) -> None:
        """The page took the first answer of queues/list for all of them."""
        for batch in range(11):
            names = [f"q{batch}-{i}" for i in range(1000)]
            timers = [{"namespace": self.c.namespace, "id": n, "queue": n, "delay": "1h"} for n in names]
            self.c.call("timers/scheduleBatch", items=[{"timer": timer} for timer in timers])
        self.b.open("queues")
        self.b.sees("and 10,500 more", "main small")

    def test_a_bulk_job_is_planned_run_and_undone(self) -> None:
        for id in "a1", "a2", "b":
            self.c.schedule(id, after="1h", queue="q")
        self.b.open("bulk?prefix=a")
        Select(self.b.find("[name=action]")).select_by_value("cancel")
        for action, text, left in ("Plan", "cancel 2 timers", 3), ("Run it", "done", 1), ("Undo", "undone", 3):
            self.b.press(action)
            self.b.sees(text, "dialog, .badge")
            self.assertEqual(len([*self.c.list()]), left)

    def test_a_question_goes_with_its_view(self) -> None:
        self.c.schedule("a", after="1h", queue="q")
        self.b.open("bulk")
        self.b.press("Plan")
        self.b.sees("1 timer", "dialog")
        self.b.driver.execute_script("location.hash = 'overview'")
        self.b.wait.until(lambda _: not self.b.texts("dialog"))

    def test_a_touch_has_a_bound(self) -> None:
        self.b.open("schedule")
        Select(self.b.find("[name=ifExists]")).select_by_value("touch")
        self.b.fill(id="cart", when="1h", maxWait="2h")
        self.b.press("Schedule")
        self.b.sees("Receive in the browser")
        self.assertEqual(self.c.touch("cart", after="3h", queue="demo").effect, "at_bound")

    def test_a_list_tells_local_time(self) -> None:
        self.c.schedule("report", cron="0 5 * * *", zone="America/New_York", queue="q")
        self.b.open("timers")
        self.b.sees("05:00:00 America/New_York", "td")

    def test_a_bulk_job_is_stopped(self) -> None:
        timer = {"namespace": self.c.namespace, "delay": "1h", "queue": "q"}
        for batch in range(50):
            self.c.call("timers/scheduleBatch", items=[{"timer": {**timer, "id": f"{batch}/{i}"}} for i in range(1000)])
        self.b.open("bulk")
        # Stop is pressed as it appears: the job would not wait for a slow driver.
        self.b.driver.execute_script("""new MutationObserver(() => {
            [...document.querySelectorAll("td button")].find((b) => b.textContent === "Stop")?.click();
        }).observe(document.body, { childList: true, subtree: true })""")
        self.b.press("Plan")
        self.b.press("Run it")
        self.b.sees("stopped", ".badge")
        self.assertEqual(self.b.texts("td button"), ["Undo"])
        self.assertTrue(any(self.c.list(states=["pending"])))

    def test_a_namespace_shows_the_bytes_that_its_quota_counts(self) -> None:
        self.c.call("admin/createNamespace", name=self.c.namespace, settings={"maxBytes": 4321})
        self.c.schedule("big", after=3600, queue="mail", payload="x" * 4300, key="k" * 21)
        self.b.open("namespaces")
        self.b.sees(f"{self.c.namespace} full 1 4,321 of 4,321 4,300", "tbody")

    def test_a_recurring_timer_skips_the_days_of_a_calendar(self) -> None:
        self.b.open("calendars")
        with NamedTemporaryFile(suffix=".ics", buffering=0) as file:
            file.write(b"BEGIN:VCALENDAR\r\nBEGIN:VEVENT\r\nDTSTART;VALUE=DATE:20500501\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n")
            self.b.find("[name=file]").send_keys(file.name)
            self.b.fill(name="off" + Keys.ENTER)
            self.b.sees("2050-05-01", "td")
        self.b.open("schedule")
        Select(self.b.find("[name=kind]")).select_by_value("period")
        Select(self.b.find("[name=ifExists]")).select_by_value("apply")
        self.b.fill(zone="Asia/Tokyo", start="2050-05-01 09:00", key="customer-7", **{"except": "off"})
        self.b.sees("2050-06-01 09:00", ".story li:first-child")
        self.b.press("Schedule")
        self.b.sees("2050-06-01T09:00", "dl")
        self.b.sees("customer-7", "dl")
        self.b.open("calendars")
        self.b.press("Delete")
        self.b.press("Delete it")
        self.b.sees("No calendars")

    def test_the_clock_of_a_test_is_advanced(self) -> None:
        line = "bin/carillon dev --nodes 1 --port 17700 --clock 2030-01-01T00:00:00Z"
        with subprocess.Popen(line.split(), stdout=subprocess.PIPE) as server, Client("http://127.0.0.1:17780") as c:
            try:
                c.schedule("tea", at="3d", queue="q")
                self.b.driver.get("http://127.0.0.1:17780/#timers")
                self.b.sees("in 3 d", "td")
                self.b.fill(advance="1d" + Keys.ENTER)
                self.b.sees("in 2 d", "td")
            finally:
                server.terminate()

    def test_a_call_is_tried(self) -> None:
        self.b.open("api")
        for call, want in {"putTimer": '"revision"', "getTimer": '"text": "tea"', "timersPreview": "Europe/Berlin"}.items():
            self.b.find(f"#{call} summary").click()
            self.b.find(f"#{call} button").click()
            self.b.sees(want, f"#{call} [role=status]")
        self.b.find("#timersScheduleBatch summary").click()
        self.b.find("#timersScheduleBatch button").click()
        self.b.sees('"revision"', "#timersScheduleBatch [role=status]")
        self.assertEqual([t.id for t in self.c.list()], ["egg", "tea"])  # in the chosen namespace

    def test_nodes_shards_and_moves(self) -> None:
        self.b.open("cluster")
        self.assertEqual(self.b.texts("[data-name=Node]"), ["n1", "n2", "n3"])
        self.b.sees("Survives any one node; no failure domains are set.")
        self.assertEqual(len(self.b.texts(".shards > div")), 16)
        self.c.call("cluster/remove", node="n3", replace=True)  # it waits for a fourth node
        self.b.sees("n3", ".card:last-child td")
        self.c.call("cluster/drain", node="n3", undo=True)
        self.b.sees("No replicas are moving")

    def test_a_wrong_token_is_reported(self) -> None:
        self.b.open("overview")
        self.b.press("Sign out")
        self.b.fill(token="wrong" + Keys.ENTER)
        self.b.sees("token", ".locked .problem")
        self.b.fill(token=os.environ["CARILLON_TOKEN"] + Keys.ENTER)
        self.b.sees("Ready")

    def test_a_late_refusal_undoes_no_sign_in(self) -> None:
        self.b.open("overview")
        locked = self.b.driver.execute_async_script("""
            import("./page/api.js").then(({ call, session }) => {
              const right = session.token;
              let locked = false;
              addEventListener("locked", () => { locked = true; });
              session.token = "wrong";
              call("cluster/status").catch(() => arguments[0](locked));
              session.token = right;
            });""")
        self.assertFalse(locked)

    def test_each_view_fits_a_phone_and_a_desk(self) -> None:
        long = "x" * 250
        self.c.schedule(long, after="1m", queue=long, labels={"k": long}, payload=long)
        self.bury("y" + long, error=long * 4)
        self.schedule_all([{"id": "z" + long, "delay": 0, "repeat": {"every": "1h"}, "keepRuns": 5}])
        self.nack(long * 4, delay="1h")
        self.b.open("overview")
        views = [a.get_attribute("hash")[1:].split("?")[0] for a in self.b.driver.find_elements("css selector", "nav a")]
        for view in [*views, "finished", "namespace", "timer?id=y" + long, "timer?id=z" + long, "queue?name=" + long]:
            self.b.open(view)
            for width, colours in (360, "dark"), (1280, "light"):
                self.b.look(width, 800, colours)
                root = self.b.find("html")
                got = root.get_property("scrollWidth"), root.value_of_css_property("color-scheme")
                self.assertEqual((*got, "".join(self.b.texts(".problem"))), (width, colours, ""), view)
