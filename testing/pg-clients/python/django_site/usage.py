"""Uses the ORM and the admin site of the migrated project."""

import datetime
import os
import unittest
from decimal import Decimal

import django

os.environ["DJANGO_SETTINGS_MODULE"] = "mysite.settings"
django.setup()

from django.contrib.admin.models import LogEntry
from django.contrib.auth.models import User
from django.db import IntegrityError, transaction
from django.db.models import Avg, Count, Exists, F, OuterRef, Q, Subquery, Sum, Window
from django.db.models.functions import Rank, TruncMonth
from django.test import Client
from polls.models import Choice, Prize, Question

# Already April in the project's time zone.
PUBLISHED = datetime.datetime(2026, 3, 31, 20, 0, tzinfo=datetime.timezone.utc)


class Usage(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.admin = User.objects.create_superuser("admin", "admin@example.com", "secret")
        cls.question = Question.objects.create(question_text="What's new?", pub_date=PUBLISHED)
        texts = ["Not much", "The sky", "Just hacking"]
        Choice.objects.bulk_create(Choice(question=cls.question, choice_text=text, votes=n) for n, text in enumerate(texts))

    def test_queries(self):
        questions = Question.objects.filter(pk=self.question.pk)
        self.assertEqual(questions.get(pub_date__year=2026, pub_date__month=4, question_text__istartswith="WHAT"), self.question)
        self.assertEqual(questions.annotate(month=TruncMonth("pub_date")).get().month.isoformat(), "2026-04-01T00:00:00+09:00")
        choices = self.question.choice_set
        self.assertEqual(choices.aggregate(sum=Sum("votes"), mean=Avg("votes")), {"sum": 3, "mean": 1.0})
        self.assertEqual(questions.annotate(n=Count("choice", filter=Q(choice__votes__gt=0))).get().n, 2)
        own = Choice.objects.filter(question=OuterRef("pk"))
        best = Subquery(own.order_by("-votes").values("choice_text")[:1])
        self.assertEqual(questions.filter(Exists(own)).annotate(best=best).get().best, "Just hacking")
        ranked = choices.annotate(rank=Window(Rank(), order_by="-votes")).order_by("id")
        self.assertEqual([choice.rank for choice in ranked.iterator(chunk_size=2)], [3, 2, 1])

    def test_transactions(self):
        with transaction.atomic():
            question, created = Question.objects.get_or_create(question_text="Next?", defaults={"pub_date": PUBLISHED})
            choice = question.choice_set.create(choice_text="Yes")
            Choice.objects.select_for_update().filter(pk=choice.pk).get()
            Choice.objects.filter(pk=choice.pk).update(votes=F("votes") + 1)
            with self.assertRaises(IntegrityError), transaction.atomic():
                User.objects.create(username="admin")
        choice.refresh_from_db()
        self.assertEqual((created, choice.votes), (True, 1))
        choice.votes = 5
        self.assertEqual(Choice.objects.bulk_update([choice], ["votes"]), 1)
        with self.assertRaises(IntegrityError):
            Choice.objects.create(question_id=999, choice_text="Orphan")
        self.assertEqual(question.delete(), (2, {"polls.Choice": 1, "polls.Question": 1}))

    def test_field_types(self):
        values = dict(amount=Decimal("12.50"), rate=0.1, day=PUBLISHED.date(), opens=datetime.time(9, 30))
        values |= dict(lasts=datetime.timedelta(days=1, seconds=5), details={"tags": ["a"], "level": 2})
        prize = Prize.objects.create(question=self.question, code="first", **values)
        prize.winners.add(self.admin)
        found = Prize.objects.filter(details__level=2, details__contains={"tags": ["a"]}, winners__username="admin")
        self.assertEqual(found.values(*values).get(), values)
        found.get().winners.clear()
        with self.assertRaises(IntegrityError):
            Prize.objects.update(amount=0)

    def test_admin_site(self):
        client = Client()
        self.assertEqual(client.post("/admin/login/?next=/admin/", {"username": "admin", "password": "secret"}).status_code, 302)
        form = {"question_text": "From the admin?", "pub_date_0": "2026-05-01", "pub_date_1": "10:00:00"}
        form |= {"choice_set-TOTAL_FORMS": 1, "choice_set-INITIAL_FORMS": 0, "choice_set-0-choice_text": "Yes", "choice_set-0-votes": 0}
        self.assertEqual(client.post("/admin/polls/question/add/", form).status_code, 302)
        added = Question.objects.get(choice__choice_text="Yes").pk
        for page, shown in [
            ("", "From the admin?"),
            ("polls/question/?q=admin", "1 result"),
            ("polls/question/?pub_date__year=2026", "May 2026"),
            (f"polls/question/{added}/change/", "10:00:00"),
            (f"polls/question/{added}/history/", "Added"),
            (f"polls/question/{added}/delete/", "Choices: 1"),
            ("auth/user/", "admin@example.com"),
            (f"auth/user/{self.admin.pk}/change/", "Can add question"),
        ]:
            self.assertIn(shown, client.get(f"/admin/{page}").content.decode(), page)
        self.assertEqual(LogEntry.objects.count(), 1)


unittest.main()
