import uuid

from django.conf import settings
from django.db import models


class Question(models.Model):
    question_text = models.CharField(max_length=200)
    pub_date = models.DateTimeField("date published")

    def __str__(self):
        return self.question_text


class Choice(models.Model):
    question = models.ForeignKey(Question, on_delete=models.CASCADE)
    choice_text = models.CharField(max_length=200)
    votes = models.IntegerField(default=0)


class Prize(models.Model):
    """The field types and constraints that the tutorial lacks."""

    id = models.UUIDField(primary_key=True, default=uuid.uuid4)
    question = models.ForeignKey(Question, on_delete=models.PROTECT)
    winners = models.ManyToManyField(settings.AUTH_USER_MODEL)
    code = models.SlugField(unique=True)
    amount = models.DecimalField(max_digits=12, decimal_places=2)
    rate = models.FloatField(default=1)
    day = models.DateField()
    opens = models.TimeField(null=True)
    lasts = models.DurationField(null=True)
    details = models.JSONField(default=dict)
    note = models.TextField(null=True)
    paid = models.BooleanField(db_default=False)

    class Meta:
        unique_together = [("question", "day")]
        indexes = [models.Index(fields=["-day", "amount"], name="prize_recent")]
        constraints = [models.CheckConstraint(condition=models.Q(amount__gt=0), name="prize_positive")]
